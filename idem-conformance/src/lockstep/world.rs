//! The records and the calls so far. They decide the current meaning of the words of an [`Act`].

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use idem_core::{
    KeyId,
    store::{Claim, ClaimRequest, Fence, OperationId, Origin, Record, RecoveryPoint, RepeatUntil, State},
};

use super::act::{
    Act, Body, Caller, Change, Name, Number, Owner, Target, WhichFence, point, request_of_lease,
};
use crate::step::Step;

/// The distance that a walk keeps from the end of a lease, of a retention and of a time for repeating.
const DISTANCE: Duration = Duration::from_secs(7);
/// The time that passes if an end is too close.
const STEP_ASIDE: Duration = Duration::from_secs(13);

#[derive(Clone, Debug, Default)]
pub(super) struct World {
    pub(super) records: BTreeMap<KeyId, Record>,
    requests: Vec<Arc<ClaimRequest>>,
    /// The earlier versions of each record.
    seen: Vec<Record>,
    last: Action,
    /// The record that the last decision referred to.
    decided: Option<Record>,
}

/// An [`Act`] as the complete call to a store.
#[derive(Clone, Debug, Default)]
pub(super) enum Action {
    /// One call on one key.
    Step(Step),
    Sweep(u32),
    Stuck(u32),
    Elapse(Duration),
    /// The words refer to something that does not exist now.
    #[default]
    Nothing,
}

impl World {
    /// The names of the records for which this is true.
    pub(super) fn names(&self, is: impl Fn(&Record) -> bool) -> Vec<Name> {
        self.records.values().filter(|record| is(record)).filter_map(|record| Name::of(&record.id)).collect()
    }

    pub(super) fn put(&mut self, id: &KeyId, record: Option<Record>) {
        match record {
            Some(record) => drop(self.records.insert(id.clone(), record)),
            None => drop(self.records.remove(id)),
        }
    }

    pub(super) fn in_doubt(&self, now: SystemTime) -> impl Iterator<Item = &Record> {
        self.records.values().filter(move |record| record.is_in_doubt(now))
    }

    /// The time to let pass first, if an end is so close that it may come during the next call. The store's clock may be ahead of
    /// `now` by up to `late`.
    pub(super) fn too_close(&self, now: SystemTime, late: Duration) -> Option<Duration> {
        let close = |end: SystemTime| now < end && end <= now + late + DISTANCE;
        self.records.values().any(|record| ends(record).any(close)).then_some(STEP_ASIDE)
    }

    /// Translates `act` for the current records. The call counts as made.
    pub(super) fn action(&mut self, act: &Act, now: SystemTime) -> Action {
        let action = self.translate(act, now).unwrap_or(Action::Nothing);
        if let Action::Step(step) = &action
            && let Some(record) = self.records.get(step.id())
        {
            self.seen.push(record.clone());
        }
        self.last = action.clone();
        action
    }

    /// Returns `None` if the words refer to something that does not exist now.
    fn translate(&mut self, act: &Act, now: SystemTime) -> Option<Action> {
        let step = match act {
            Act::Find(id) => Step::Find(id.id()),
            Act::Claim { id, caller, asks, lease, retention } => {
                let fitting = Duration::from_secs(90);
                let mut request = ClaimRequest::new(id.id(), asks.fingerprints(), fitting, fitting)
                    .expect("spans within their limits");
                // The store itself must refuse absurd spans.
                (request.lease, request.retention) = (*lease, *retention);
                request.request = request_of_lease(*lease);
                if let (Caller::Last, Some(last)) = (caller, self.requests_of(&request.id).next()) {
                    request.attempt = last.attempt;
                }
                let request = Arc::new(request);
                self.requests.push(Arc::clone(&request));
                Step::Claim(request)
            }
            Act::ClaimAgain { id, back } => Step::Claim(Arc::clone(self.requests_of(&id.id()).nth(*back)?)),
            Act::Look { id, back } => Step::Look(Arc::clone(self.requests_of(&id.id()).nth(*back)?)),
            Act::Renew { owner, lease } => Step::Renew(self.claim(*owner), *lease),
            Act::Checkpoint { owner, number, point, repeat } => {
                let point = self.point(owner.id, *number, point);
                Step::Checkpoint(self.claim(*owner), point, *repeat)
            }
            Act::Complete { owner, answer, retention } => {
                Step::Complete(self.claim(*owner), answer.response(), *retention)
            }
            Act::Release { owner, retention } => Step::Release(self.claim(*owner), *retention),
            Act::Resolve { seen, altered, decision, retention } => {
                let seen = self.sight(*seen, *altered, now)?;
                self.decided = Some(seen.clone());
                let decision = decision.about(&seen);
                Step::Resolve(Box::new(seen), decision, *retention)
            }
            Act::Sweep(limit) => return Some(Action::Sweep(*limit)),
            Act::Stuck(limit) => return Some(Action::Stuck(*limit)),
            Act::Elapse(by) => return Some(Action::Elapse(*by)),
            Act::SameAgain => return Some(self.last.clone()),
        };
        Some(Action::Step(step))
    }

    /// The claims of a key, the last one first.
    fn requests_of(&self, id: &KeyId) -> impl Iterator<Item = &Arc<ClaimRequest>> {
        self.requests.iter().rev().filter(move |request| request.id == *id)
    }

    fn claim(&self, owner: Owner) -> Arc<Claim> {
        let id = owner.id.id();
        let current = self.records.get(&id).map(Record::fence);
        let invented = Fence { operation: OperationId::random(), token: 1 };
        let fence = match (owner.fence, current) {
            (WhichFence::Former(back), _) => self.former(&id, current).nth(back),
            (WhichFence::Invented, _) => None,
            (WhichFence::OfAnotherKey(other), _) => self.records.get(&other.id()).map(Record::fence),
            (WhichFence::Current, current) => current,
            (WhichFence::NextToken, current) => {
                current.map(|fence| Fence { token: fence.token + 1, ..fence })
            }
            (WhichFence::OtherOperation, current) => {
                current.map(|fence| Fence { operation: OperationId::random(), ..fence })
            }
        };
        let same = Body::Pay10.fingerprints().current();
        Arc::new(Claim::new(id, fence.unwrap_or(invented), same, Origin::New))
    }

    /// The fences that a key had before this one, the last one first.
    fn former(&self, id: &KeyId, current: Option<Fence>) -> impl Iterator<Item = Fence> {
        let mut later = current;
        let fences = self.seen.iter().rev().filter(|record| record.id == *id).map(Record::fence);
        fences.filter(move |fence| later.replace(*fence) != Some(*fence))
    }

    fn point(&self, id: Name, number: Number, name: &str) -> RecoveryPoint {
        let record = self.records.get(&id.id());
        let last = record.map_or(0, |record| record.checkpoint);
        let noted = record.and_then(|record| record.point.clone());
        match (number, noted) {
            (Number::LastAgain, Some(noted)) => noted,
            (Number::Used, _) => point(last.max(1), name),
            (Number::Below, _) => point(last.saturating_sub(1).max(1), name),
            (Number::Skipping, _) => point(last + 3, name),
            (Number::Next | Number::LastAgain, _) => point(last + 1, name),
        }
    }

    fn sight(&self, seen: Target, altered: Change, now: SystemTime) -> Option<Record> {
        let mut seen = match seen {
            Target::InDoubt(number) => {
                let in_doubt: Vec<_> = self.in_doubt(now).collect();
                (*in_doubt.get(number % in_doubt.len().max(1))?).clone()
            }
            Target::Decided => self.decided.clone()?,
            Target::Now(id) => self.records.get(&id.id())?.clone(),
            Target::Earlier(id, back) => {
                let id = id.id();
                self.seen.iter().rev().filter(|record| record.id == id).nth(back)?.clone()
            }
        };
        match altered {
            Change::Not => {}
            Change::VersionAbove => seen.version += 1,
            Change::VersionBelow => seen.version = seen.version.saturating_sub(1),
            Change::OtherOperation => seen.operation = OperationId::random(),
        }
        Some(seen)
    }
}

/// The ends of a record that can change a decision.
fn ends(record: &Record) -> impl Iterator<Item = SystemTime> {
    let repeat = match record.repeat_until {
        RepeatUntil::At(end) => Some(end),
        RepeatUntil::Never | RepeatUntil::Always => None,
    };
    let ends = match record.state {
        State::InProgress => [Some(record.lease_until), repeat],
        State::Completed { .. } | State::Failed { .. } => [Some(record.expires_at), None],
    };
    ends.into_iter().flatten()
}
