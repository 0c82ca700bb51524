//! The payment provider and its ledger.

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use crate::{
    facts::{Facts, Key},
    features::Feature as F,
    program::{Call, Kind, Nature},
};

/// How long the provider remembers a key.
pub(crate) const WINDOW: Duration = Duration::from_hours(6);
/// Within the default `provider_max_delay`, which the manual makes a condition.
const LATE_BY: Duration = Duration::from_secs(50);
/// How long after an effect's first try a lingering call ends, and a lagging search shows a charge.
pub(crate) const LAG: Duration = Duration::from_mins(25);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Paid,
    Pending,
    Error(u16),
}

#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) key: Key,
    pub(crate) call: Call,
    pub(crate) cents: i64,
    /// The provider key. A provider without keys only files the charge under it.
    pub(crate) reference: String,
    /// The service had sent the void of this effect before it sent this call.
    pub(crate) follows_void: bool,
}

#[derive(Debug)]
pub(crate) struct Charge {
    pub(crate) request: Request,
    pub(crate) is_voided: bool,
    at: Duration,
    /// The time since a client or an operator has last asked for it, if it is the first call that arrives.
    pub(crate) age: Option<Duration>,
}

#[derive(Default)]
pub(crate) struct Provider {
    pub(crate) ledger: Vec<Charge>,
    pub(crate) voids_sent: BTreeSet<(Key, u8)>,
    voided: BTreeSet<(Key, u8)>,
    /// The first provider key of each effect that is not repeatable.
    first_keys: HashMap<(Key, u8), String>,
    replies: HashMap<String, (Duration, Reply)>,
    pub(crate) late: Vec<(Duration, Request)>,
}

impl Provider {
    /// What a person or a reconciliation finds: the result that the handler would have had.
    pub(crate) fn find(&self, is_wanted: impl Fn(&Request) -> bool) -> Option<&'static str> {
        let charge = self.ledger.iter().find(|charge| is_wanted(&charge.request))?;
        Some(match charge.request.call.nature {
            _ if charge.is_voided => "declined",
            Nature::Pending => "pending",
            _ => "paid",
        })
    }

    /// Whether a keyed or at-most-once call has charged, and is not voided.
    pub(crate) fn has_charged(&self, key: Key) -> bool {
        self.ledger
            .iter()
            .any(|it| it.request.key == key && it.request.call.kind != Kind::Repeatable && !it.is_voided)
    }

    pub(crate) fn is_working_on(&self, key: Key) -> bool {
        self.late.iter().any(|(_, request)| request.key == key)
    }

    /// Undoes a charge whose key it still knows, and declines one that is on its way. It succeeds in any case.
    pub(crate) fn void(&mut self, key: Key, number: u8, now: Duration) {
        self.voided.insert((key, number));
        for charge in &mut self.ledger {
            charge.is_voided |=
                (charge.request.key, charge.request.call.number) == (key, number) && now < charge.at + WINDOW;
        }
    }
}

impl Facts {
    pub(crate) fn arrive(&mut self, request: Request) -> Reply {
        let (key, call, now) = (request.key, request.call, self.now);
        let has_keys = matches!(call.kind, Kind::Keyed | Kind::Deferred);
        let known = self.provider.replies.get(&request.reference);
        let known = known.filter(|(at, _)| has_keys && now < *at + WINDOW).map(|(_, reply)| *reply);
        let is_void = |number: &u8| self.provider.voided.contains(&(key, *number));
        let is_first = call.kind != Kind::Repeatable
            && self.provider.first_keys.keys().all(|(other, number)| *other != key || is_void(number));
        let ends = self.keys[&key].asked.get(&call.number).map(|at| *at + LAG);
        let ends = ends.filter(|at| call.nature == Nature::Lingers && has_keys && now < *at);
        let short = request.reference.get(..6).unwrap_or(&request.reference).to_owned();
        if let Some(ends) = ends {
            self.meet(key, F::LingeringCalls);
            self.note(format!(
                "{key}: the provider works on call {} under the key {short}, and answers 409",
                call.number
            ));
            if !self.provider.late.iter().any(|(_, other)| other.reference == request.reference) {
                self.provider.late.push((ends, request));
            }
            return Reply::Error(409);
        }
        let first_key =
            self.provider.first_keys.entry((key, call.number)).or_insert(request.reference.clone());
        let is_renewed = *first_key != request.reference;
        if call.kind == Kind::Repeatable {
            self.provider.first_keys.remove(&(key, call.number));
        }
        if is_renewed {
            self.meet(key, F::NewKeys);
        }
        let (reply, charges, feature) = match (call.nature, known) {
            _ if self.provider.voided.contains(&(key, call.number)) => (Reply::Error(402), false, None),
            (Nature::RefusesRepeats, Some(_)) => (Reply::Error(400), false, Some(F::RefusedRepeats)),
            (_, Some(reply)) => (reply, false, None),
            (Nature::Accepts | Nature::RefusesRepeats | Nature::TurnsAway | Nature::Lingers, None) => {
                (Reply::Paid, true, None)
            }
            (Nature::Pending, None) => (Reply::Pending, true, Some(F::PendingAnswers)),
            (Nature::Declines, None) => (Reply::Error(402), false, Some(F::Declines)),
            (Nature::Replays500 { .. }, None) if is_renewed => (Reply::Paid, true, None),
            (Nature::Replays500 { charges }, None) => (Reply::Error(500), charges, Some(F::Replayed500s)),
            (Nature::RefusesForGood, None) => (Reply::Error(422), false, Some(F::RefusalsForGood)),
        };
        if let Some(feature) = feature {
            self.meet(key, feature);
        }
        if known.is_none() {
            self.provider.replies.insert(request.reference.clone(), (now, reply));
        }
        let does =
            if charges { format!("charges {} cents", request.cents) } else { "charges nothing".into() };
        let answer = match reply {
            Reply::Paid => "\"paid\"".to_owned(),
            Reply::Pending => "\"pending\"".to_owned(),
            Reply::Error(status) => status.to_string(),
        };
        self.note(format!(
            "{key}: the provider gets call {} under the key {short}, {does}, and answers {answer}",
            call.number
        ));
        if charges {
            let age = is_first.then(|| now.saturating_sub(self.of(key).last_wanted));
            self.provider.ledger.push(Charge { request, is_voided: false, at: now, age });
        }
        reply
    }

    pub(crate) fn arrive_late(&mut self, request: Request) {
        self.provider.late.push((self.now + LATE_BY, request));
    }

    pub(crate) fn pass(&mut self, span: Duration) {
        let end = self.now + span;
        // A late call may linger, and so come due again.
        while let Some(next) = (0..self.provider.late.len()).min_by_key(|at| self.provider.late[*at].0)
            && self.provider.late[next].0 <= end
        {
            let (at, request) = self.provider.late.remove(next);
            self.now = at;
            self.arrive(request);
        }
        self.now = end;
    }
}
