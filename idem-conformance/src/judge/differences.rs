//! Says how a record differs from the expected one, and what the likely cause is.

use std::{fmt, time::SystemTime};

use idem_core::{
    StoredResponse,
    store::{Record, RepeatUntil, State},
};

const FIELD: &str =
    "does the store keep each field of the record that `state` returns, and read it back unchanged?";
const TIME: &str =
    "does the store use the database's clock in UTC, and keep each time in its unit and precision?";
const CUT: &str = "is the column or the value too short, or does it end at a NUL?";
const BYTES: &str = "are the bytes stored as text, escaped, or parsed and written again?";
const HEADERS: &str =
    "are the headers kept in a map or as text? `StoredResponse::encode_headers` keeps them.";

/// What a store has done wrong. `Display` adds the likely cause, and `Debug` leaves it out.
pub(crate) struct Wrong {
    pub(super) seen: String,
    pub(super) cause: &'static str,
}

impl fmt::Display for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\n  likely cause: {}", self.seen, self.cause)
    }
}

impl fmt::Debug for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.seen)
    }
}

impl From<Wrong> for String {
    fn from(wrong: Wrong) -> Self {
        wrong.to_string()
    }
}

/// All fields of `seen` that do not lie between the two.
pub(super) fn differences(seen: &Record, early: &Record, late: &Record) -> Vec<Wrong> {
    // This pattern names every field, so the compiler reports a new field of the record here.
    let Record {
        id,
        operation,
        attempt,
        token,
        fingerprint,
        state,
        version,
        checkpoint,
        claimed_at,
        lease_until,
        repeat_until,
        point,
        request,
        created_at,
        expires_at,
    } = seen;
    let mut found = Differences(Vec::new());
    found.same("id", id, &early.id);
    found.same("operation", operation, &early.operation);
    found.same("attempt", attempt, &early.attempt);
    found.same("token", token, &early.token);
    found.same("fingerprint", fingerprint, &early.fingerprint);
    found.same("state", &state.name(), &early.state.name());
    if let (State::Completed { response, .. }, State::Completed { response: stored, .. }) =
        (state, &early.state)
    {
        found.0.extend(of_responses(response, stored));
    }
    found.same("version", version, &early.version);
    found.same("checkpoint", checkpoint, &early.checkpoint);
    match point.as_ref().zip(early.point.as_ref()) {
        Some((seen, stored)) if seen.data() != stored.data() => {
            found.0.push(of_bytes("the data of the recovery point", seen.data(), stored.data()));
        }
        Some(_) | None => found.same("recovery point", point, &early.point),
    }
    match request.as_ref().zip(early.request.as_ref()) {
        Some((seen, stored)) if seen.data() != stored.data() => {
            found.0.push(of_bytes("the data of the request", seen.data(), stored.data()));
        }
        Some(_) | None => found.same("request", request, &early.request),
    }
    found.between("claimed_at", *claimed_at, early.claimed_at, late.claimed_at);
    found.between("lease_until", *lease_until, early.lease_until, late.lease_until);
    found.between("created_at", *created_at, early.created_at, late.created_at);
    found.between("expires_at", *expires_at, early.expires_at, late.expires_at);
    match (state.ended_at(), early.state.ended_at(), late.state.ended_at()) {
        (Some(seen), Some(early), Some(late)) => found.between("ended_at", seen, early, late),
        (None, None, None) => {}
        (seen, expected, _) => found.add(format!("ended_at is {seen:?}, not {expected:?}"), FIELD),
    }
    match (repeat_until, early.repeat_until, late.repeat_until) {
        (RepeatUntil::At(seen), RepeatUntil::At(early), RepeatUntil::At(late)) => {
            found.between("repeat_until", *seen, early, late);
        }
        (seen, early, _) => found.same("repeat_until", seen, &early),
    }
    found.0
}

/// `Debug` hides the content of a response. The suite has made this one up, so it may be shown.
pub(super) fn of_responses(seen: &StoredResponse, stored: &StoredResponse) -> Option<Wrong> {
    if seen.body() != stored.body() {
        return Some(of_bytes("the body", seen.body(), stored.body()));
    }
    if seen.headers() != stored.headers() {
        let [seen, stored] = [seen, stored].map(|it| format!("{:?}", it.headers()));
        let seen = format!("the headers were stored as {stored:.400}, and came back as {seen:.400}");
        return Some(Wrong { seen, cause: HEADERS });
    }
    let [seen_status, stored_status] = [seen, stored].map(StoredResponse::status);
    (seen != stored)
        .then(|| Wrong { seen: format!("the status is {seen_status}, not {stored_status}"), cause: FIELD })
}

/// Shows both values from shortly before their first difference.
fn of_bytes(what: &str, seen: &[u8], stored: &[u8]) -> Wrong {
    let same = seen.iter().zip(stored).take_while(|(seen, stored)| seen == stored).count();
    let from = same.saturating_sub(16);
    let shown = |bytes: &[u8]| {
        let part: Vec<u8> = bytes.iter().copied().skip(from).take(48).collect();
        format!("\"{}\" ({} bytes in all)", part.escape_ascii(), bytes.len())
    };
    Wrong {
        seen: format!(
            "from byte {from} on, {what} was stored as {}, and came back as {}",
            shown(stored),
            shown(seen)
        ),
        cause: if same == seen.len() { CUT } else { BYTES },
    }
}

struct Differences(Vec<Wrong>);

impl Differences {
    fn add(&mut self, seen: String, cause: &'static str) {
        self.0.push(Wrong { seen, cause });
    }

    fn same<T: PartialEq + fmt::Debug>(&mut self, field: &str, seen: &T, expected: &T) {
        if seen != expected {
            self.add(format!("{field} is {seen:?}, not {expected:?}"), FIELD);
        }
    }

    fn between(&mut self, field: &str, seen: SystemTime, early: SystemTime, late: SystemTime) {
        if seen > late {
            self.add(
                format!("{field} is {:?} too late", seen.duration_since(late).unwrap_or_default()),
                TIME,
            );
        } else if seen < early {
            self.add(
                format!("{field} is {:?} too early", early.duration_since(seen).unwrap_or_default()),
                TIME,
            );
        }
    }
}
