//! One intent as it is stored, and the rules for its next attempt.

use std::{
    fmt,
    time::{Duration, SystemTime},
};

use http::{HeaderName, HeaderValue};
use idem_core::{StoredResponse, store::Key};
use uuid::Uuid;

use crate::{
    Draft, Host,
    clock::{uptime, whole},
};

/// One intent as it is stored.
#[derive(Clone, PartialEq)]
pub struct Entry {
    /// The name that its caller chose. Each name has one entry.
    pub name: String,
    /// The account with whose credentials it has to be sent, if its client had one.
    pub account: Option<String>,
    /// The key, which is created once and sent with every attempt.
    pub key: Key,
    /// The header with the key, in the form that the server expected when the intent was recorded, such as
    /// quoted or bare. The server might take the same key in another form for a new key.
    ///
    /// The value is empty if the intent was recorded before release 0.1.0, when no form was stored. Then the
    /// [`Host`] decides the form.
    pub key_header: (HeaderName, HeaderValue),
    /// The request, as the codec changed it.
    pub draft: Draft,
    /// How long after its first attempt it may be sent.
    pub horizon: Duration,
    /// When it was added.
    pub recorded_at: SystemTime,
    /// The part that changes.
    pub progress: Progress,
}

/// The state of an intent: the part of an [`Entry`] that changes.
#[derive(Clone, Debug, PartialEq)]
pub struct Progress {
    /// 1 in a new entry, and 1 more with every write.
    pub version: u64,
    /// How many attempts were begun, except those that certainly did nothing.
    pub attempts: u32,
    /// When the first attempt was begun.
    pub first_sent_at: Option<SystemTime>,
    /// The same moment on the clock of the machine, which nothing sets: the machine's start and the milliseconds since then.
    pub first_sent_up: Option<(Uuid, i64)>,
    /// When this was written.
    pub noted_at: SystemTime,
    /// Until this time no other caller sends it: an attempt is under way, or the server asked for a pause.
    pub busy_until: SystemTime,
    /// The id of the attempt under way, or nil. It is random, so that no two callers write the same entry.
    pub attempt_id: Uuid,
    /// The last attempt succeeded, but nothing shows that the server recognises keys. See [`Doubt::Unmarked`](crate::Doubt::Unmarked).
    pub is_unmarked: bool,
    /// The final response.
    pub answer: Option<StoredResponse>,
}

/// Whether a caller may send an intent now.
#[derive(Clone, Debug, PartialEq)]
pub enum LockOutcome {
    /// Yes, once this entry is written.
    Locked(Box<Entry>),
    /// No: another caller sends it, or its pause is not over. Ask again after this time at the latest.
    Busy(Duration),
    /// No, because it already has this response.
    Answered(StoredResponse),
    /// Never again: the server may have forgotten the key.
    TooOld,
    /// The clock is this far behind the entry, so it is unknown how old the key is.
    ClockBehind(Duration),
}

impl Entry {
    /// An intent that has not been sent yet, for a server with these rules.
    pub fn new(name: impl Into<String>, key: Key, draft: Draft, host: &Host, now: SystemTime) -> Self {
        let now = whole(now);
        let progress = Progress {
            version: 1,
            attempts: 0,
            first_sent_at: None,
            first_sent_up: None,
            noted_at: now,
            busy_until: now,
            attempt_id: Uuid::nil(),
            is_unmarked: false,
            answer: None,
        };
        let (key_header, horizon) = (host.written(&key), host.horizon());
        Self { name: name.into(), account: None, key, key_header, draft, horizon, recorded_at: now, progress }
    }

    /// Asks for the lock on this intent, for one attempt of at most `within`.
    pub fn begin(&self, now: SystemTime, within: Duration) -> LockOutcome {
        let progress = &self.progress;
        if progress.first_sent_at.is_none() && progress.noted_at > now {
            // The clock was set back. No server has seen the key, so its age does not matter.
            let mut unsent = self.clone();
            (unsent.progress.noted_at, unsent.progress.busy_until) = (whole(now), now);
            return unsent.begin(now, within);
        }
        if let Some(answer) = &progress.answer {
            return LockOutcome::Answered(answer.clone());
        }
        // A time in the future proves that the clock was set back, by an unknown amount.
        if let Ok(behind) = progress.noted_at.duration_since(now)
            && !behind.is_zero()
        {
            return LockOutcome::ClockBehind(behind);
        }
        if self.is_too_old(now) {
            return LockOutcome::TooOld;
        }
        if let Ok(left) = progress.busy_until.duration_since(now)
            && !left.is_zero()
        {
            return LockOutcome::Busy(left);
        }
        LockOutcome::Locked(Box::new(self.noted(now, |progress| {
            progress.attempts = progress.attempts.saturating_add(1);
            if progress.first_sent_at.is_none() {
                (progress.first_sent_at, progress.first_sent_up) = (Some(whole(now)), uptime());
            }
            progress.busy_until = whole(now + within);
            progress.attempt_id = Uuid::new_v4();
        })))
    }

    /// Releases the lock without a response. The next attempt may begin after this pause.
    #[must_use]
    pub fn paused(&self, now: SystemTime, pause: Duration) -> Self {
        self.noted(now, |progress| {
            progress.busy_until = whole(now + pause);
            progress.attempt_id = Uuid::nil();
        })
    }

    /// Adds the final response.
    #[must_use]
    pub fn answered(&self, now: SystemTime, answer: StoredResponse) -> Self {
        self.noted(now, |progress| progress.answer = Some(answer))
    }

    /// Returns how long ago the request was first sent, or zero if it was never sent.
    ///
    /// The age is measured by the time of day, and on Linux also by the machine's uptime, unless the machine has
    /// restarted since. The larger age is returned, because the time of day may have been wrong at the first attempt.
    pub fn age(&self, now: SystemTime) -> Duration {
        let Some(first) = self.progress.first_sent_at else { return Duration::ZERO };
        let up = match (self.progress.first_sent_up, uptime()) {
            (Some((start, first)), Some((same, up))) if start == same => up.saturating_sub(first),
            _ => 0,
        };
        let up = Duration::from_millis(up.try_into().unwrap_or(0));
        now.duration_since(first).unwrap_or_default().max(up)
    }

    /// Whether the request was first sent so long ago that its server may have forgotten the key.
    pub fn is_too_old(&self, now: SystemTime) -> bool {
        self.progress.first_sent_at.is_some() && self.age(now) >= self.horizon
    }

    fn noted(&self, now: SystemTime, change: impl FnOnce(&mut Progress)) -> Self {
        let mut entry = self.clone();
        entry.progress.version += 1;
        // This time never goes back. Otherwise the next call would not notice that the clock was set back.
        entry.progress.noted_at = whole(now).max(entry.progress.noted_at);
        change(&mut entry.progress);
        entry
    }
}

/// Shows neither the name nor the contents.
impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entry")
            .field("key", &self.key)
            .field("draft", &self.draft)
            .field("progress", &self.progress)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use http::Request;

    use super::*;
    use crate::clock::now;

    const HORIZON: Duration = Duration::from_hours(23);
    const WITHIN: Duration = Duration::from_secs(30);

    fn entry(now: SystemTime) -> Entry {
        let draft = Draft::new(Request::post("https://a.example/").body("hidden").expect("a request"));
        Entry::new(
            "hidden",
            "hidden".parse().expect("a key"),
            draft,
            &Host::idem().margin(Duration::from_hours(1)),
            now,
        )
    }

    fn sent(entry: &Entry, now: SystemTime) -> Entry {
        let LockOutcome::Locked(sent) = entry.begin(now, WITHIN) else { panic!("not mine") };
        *sent
    }

    #[test]
    fn one_attempt_at_a_time_and_none_before_the_pause_is_over() {
        let now = now();
        let first = sent(&entry(now), now);
        assert_eq!((first.progress.attempts, first.progress.version), (1, 2));
        assert_eq!(first.begin(now, WITHIN), LockOutcome::Busy(WITHIN));
        assert_eq!(sent(&first, now + WITHIN).progress.attempts, 2, "the process that had the lock has died");
        let paused = first.paused(now, Duration::from_secs(7));
        assert_eq!(paused.begin(now, WITHIN), LockOutcome::Busy(Duration::from_secs(7)));
        assert_eq!(sent(&paused, now + Duration::from_secs(7)).progress.attempts, 2);
    }

    #[test]
    fn it_is_sent_until_its_horizon_counted_from_the_first_attempt() {
        let now = now();
        let waited = now + Duration::from_hours(100);
        let first = sent(&entry(now), waited).paused(waited, Duration::ZERO);
        let last = HORIZON.saturating_sub(Duration::from_millis(1));
        assert_eq!(sent(&first, waited + last).progress.first_sent_at, Some(waited));
        assert_eq!(first.begin(waited + HORIZON, WITHIN), LockOutcome::TooOld);
    }

    #[test]
    fn a_clock_that_was_set_back_sends_nothing() {
        let now = now();
        let first = sent(&entry(now), now).paused(now, Duration::ZERO);
        let hour = Duration::from_hours(1);
        assert_eq!(first.begin(now - hour, WITHIN), LockOutcome::ClockBehind(hour));
        assert_eq!(first.paused(now - hour, hour).progress.noted_at, now, "the later time is kept");
    }

    #[test]
    fn an_intent_that_was_never_sent_does_not_mind_the_clock() {
        let now = now();
        let month = Duration::from_hours(30 * 24);
        let paused = entry(now + month).paused(now + month, WITHIN);
        let first = sent(&paused, now);
        assert_eq!(first.begin(now, WITHIN), LockOutcome::Busy(WITHIN), "from here on the clock is right");
    }

    /// The time of day was 20 hours ahead at the first attempt, and was corrected while the machine ran.
    #[cfg(target_os = "linux")]
    #[test]
    fn the_machines_own_clock_knows_how_old_a_key_is() {
        let now = now();
        let mut first = sent(&entry(now), now).paused(now, Duration::ZERO);
        let (start, up) = first.progress.first_sent_up.expect("Linux says so");
        let true_age = i64::try_from(Duration::from_hours(25).as_millis()).expect("it fits");
        first.progress.first_sent_up = Some((start, up - true_age));
        let later = now + Duration::from_hours(5);
        assert_eq!(first.begin(later, WITHIN), LockOutcome::TooOld);
        first.progress.first_sent_up = Some((Uuid::nil(), up - true_age));
        assert_matches!(first.begin(later, WITHIN), LockOutcome::Locked(_), "that was another start");
    }

    #[test]
    fn an_answer_ends_it() {
        let now = now();
        let answer = StoredResponse::new(201, "hidden").expect("a status");
        let ended = sent(&entry(now), now).answered(now, answer.clone());
        assert_eq!(ended.begin(now + HORIZON, WITHIN), LockOutcome::Answered(answer));
        assert!(!format!("{ended:?}").contains("hidden"), "{ended:?}");
    }
}
