//! Keeps the records as the state functions write them, and compares them with the store's records.
//!
//! A *walk* is a random series of calls, and the `World` holds the records that they should leave. The
//! store's clock cannot be read, so the model infers it from the times in written records, and accepts any
//! time in a `Window`. The *pace record* is claimed first and never written again, so it changes only if the
//! harness moves the stored times. The *outcome* of a call is a word or two for the walk's tally.

use std::{
    collections::HashSet,
    sync::Arc,
    time::{Duration, SystemTime},
};

use idem_core::{
    Fingerprint, KeyId,
    admin::{Admin, Stuck},
    store::{
        AttemptId, ClaimOutcome, ClaimRequest, MAX_SPAN, OperationId, Origin, Record, Repeat, RepeatUntil,
        State,
    },
};
use tokio::time::Instant;

use super::{
    act::ActOnHandle,
    world::{Action, World},
};
use crate::{
    bench::{Bench, key},
    judge::{Window, agree, between, wrong_answer},
    step::{Random, Reply, Step},
    trail::causes,
};

/// The store's clock may have advanced this much more than this process measured.
const SLACK: Duration = Duration::from_secs(1);
/// After this many calls every record is compared, not only the record of the call.
const ROUND: usize = 16;

/// The expected records and the store's records. They must always be equal.
pub(super) struct Model {
    /// Two handles of the same store.
    handles: [Arc<dyn Admin>; 2],
    world: World,
    /// The key of the pace record, which shows the store's clock at the start. It is claimed for ten years.
    pace_key: KeyId,
    clock: Clock,
    /// The ids that were used so far, and must not be drawn again.
    operations: HashSet<OperationId>,
    attempts: HashSet<AttemptId>,
    calls: usize,
}

/// The last known time of the store's clock, and how long ago that was.
struct Clock {
    shown: SystemTime,
    seen: Instant,
    /// The most by which the store may understate the rest of a lease.
    max_understatement: Duration,
}

impl Clock {
    /// The times that the clock can show now.
    fn window(&self) -> Window {
        let after = self.shown + self.seen.elapsed() + SLACK;
        Window { before: self.shown, after, understated: self.max_understatement }
    }
}

impl Model {
    pub(super) async fn start(
        handles: [Arc<dyn Admin>; 2],
        max_understatement: Duration,
    ) -> Result<Self, String> {
        let pace_key = key("lockstep", "pace");
        let fingerprint = Fingerprint::of("lockstep").finish();
        let request = ClaimRequest::new(pace_key.clone(), fingerprint, MAX_SPAN, Duration::ZERO)
            .map_err(|error| error.to_string())?;
        let seen = Instant::now();
        let outcome = handles[0].claim(&request).await.map_err(|error| causes(&error))?;
        let ClaimOutcome::Claimed(claim) = outcome else {
            return Err(format!("the store is not empty: {outcome:?}"));
        };
        let record = look(&*handles[1], &pace_key).await?.ok_or("a claimed key has no record")?;
        let mut world = World::default();
        let shown = record.claimed_at;
        world.put(&pace_key, Some(record));
        Ok(Self {
            clock: Clock { shown, seen, max_understatement },
            operations: HashSet::from([claim.fence().operation]),
            attempts: HashSet::from([request.attempt]),
            world,
            pace_key,
            handles,
            calls: 0,
        })
    }

    /// The time to let pass first, if an end is so close that it may come during the next call.
    pub(super) fn too_close(&self) -> Option<Duration> {
        // In whole seconds, so that the speed of the machine does not change a walk.
        let passed = Duration::from_secs(self.clock.seen.elapsed().as_secs());
        self.world.too_close(self.clock.shown, passed)
    }

    /// Makes the call on both sides and compares them. Returns the name of the call and its outcome.
    pub(super) async fn go(
        &mut self,
        bench: &Bench,
        next: &ActOnHandle,
    ) -> Result<(&'static str, &'static str), String> {
        let action = self.world.action(&next.act, self.clock.shown);
        let store = Arc::clone(&self.handles[usize::from(next.second)]);
        self.calls += 1;
        let (call, outcome) = match &action {
            Action::Step(step) => (step.method().name(), self.step(step, &*store).await?),
            Action::Sweep(limit) => ("sweep", self.sweep(*limit, &*store).await?),
            Action::Stuck(limit) => ("stuck", self.stuck(*limit, &*store).await?),
            Action::Elapse(by) => {
                self.elapse(bench, *by).await?;
                ("elapse", "ok")
            }
            Action::Nothing => ("nothing", "ok"),
        };
        if self.calls.is_multiple_of(ROUND) {
            self.compare_all().await?;
        }
        Ok((call, outcome))
    }

    async fn step(&mut self, step: &Step, store: &dyn Admin) -> Result<&'static str, String> {
        let id = step.id().clone();
        let before = self.world.records.get(&id).cloned();
        let called = Instant::now();
        let reply = step.call(store).await;
        let after = look(&*self.handles[self.calls % 2], &id).await?;

        let took = called.elapsed();
        let mut window = self.clock.window();
        if let Some(now) = time_of_write(step, &reply, before.as_ref(), after.as_ref()) {
            if now < window.before || now > window.after {
                return Err(format!(
                    "the record was written at {now:?}, and the store's clock is in {window:?}"
                ));
            }
            // A store may read its clock several times in a call, but not before or after the call.
            window.before = window.before.max(now.checked_sub(took).unwrap_or(now));
            window.after = now + took;
            self.clock = Clock { shown: now, seen: called, ..self.clock };
        }
        let drawn = self.adopt_drawn_ids(step, &reply, before.as_ref(), after.as_ref())?;
        let wrote = before != after;
        let (early, early_reply) = step.decide(before.clone(), window.before, &drawn);
        let (late, late_reply) = step.decide(before, window.after, &drawn);
        if !agree(&reply, &early_reply, &late_reply, window) {
            if window.may_be_stale(&reply) && !wrote {
                return Ok("stale");
            }
            return Err(wrong_answer(&reply, &early_reply).into());
        }
        between(after.as_ref(), early.as_ref(), late.as_ref())?;
        self.world.put(&id, after);
        Ok(reply.word(wrote))
    }

    /// Copies the random values that the store drew. They must be new.
    fn adopt_drawn_ids(
        &mut self,
        step: &Step,
        reply: &Reply,
        before: Option<&Record>,
        after: Option<&Record>,
    ) -> Result<Random, String> {
        if let Step::Claim(request) = step {
            self.attempts.insert(request.attempt);
        }
        let mut drawn = Random::afresh();
        if let Some(claim) = reply.claim()
            && matches!(claim.origin(), Origin::New | Origin::Expired)
        {
            drawn.operation = claim.fence().operation;
            if !self.operations.insert(drawn.operation) {
                return Err("the new operation has an id that another operation had before".to_owned());
            }
            if self.attempts.iter().any(|attempt| attempt.to_bytes() == drawn.operation.to_bytes()) {
                return Err("the operation's id is a caller's attempt id, which can come again".to_owned());
            }
        }
        if let (Step::Resolve(..), Some(before), Some(after)) = (step, before, after)
            && after.version != before.version
        {
            drawn.attempt = after.attempt;
            if !self.attempts.insert(drawn.attempt) {
                return Err("the resolved record has an attempt id that was used before".to_owned());
            }
        }
        Ok(drawn)
    }

    /// A sweep may choose which expired records it deletes, up to its limit. A second sweep deletes the rest, so that the choice
    /// does not change the rest of the walk.
    async fn sweep(&mut self, limit: u32, store: &dyn Admin) -> Result<&'static str, String> {
        let outcome = self.sweep_once(limit, store).await?;
        self.sweep_once(u32::MAX, store).await?;
        self.compare_all().await?;
        Ok(outcome)
    }

    async fn sweep_once(&mut self, limit: u32, store: &dyn Admin) -> Result<&'static str, String> {
        let now = self.clock.shown;
        let swept = store.sweep(limit).await.map_err(|error| causes(&error))?;
        let expired: Vec<_> =
            self.world.records.values().filter(|record| record.is_expired(now)).cloned().collect();
        let due = expired.len().min(limit as usize);
        let mut gone = 0;
        for record in expired {
            if look(&*self.handles[1], &record.id).await?.is_none() {
                self.world.records.remove(&record.id);
                gone += 1;
            }
        }
        if gone != due || swept != due as u64 {
            return Err(format!("the sweep says {swept}, and {gone} are deleted; it must be {due}"));
        }
        Ok(if swept > 0 { "some" } else { "none" })
    }

    async fn stuck(&mut self, limit: u32, store: &dyn Admin) -> Result<&'static str, String> {
        let listed = store.stuck(limit).await.map_err(|error| causes(&error))?;
        let Window { before, after, .. } = self.clock.window();
        let due = self.world.records.values().filter(|record| record.is_stuck(before));
        let due = Stuck::longest(due.map(|record| Stuck::of(record, before)).collect(), limit);
        let due: Vec<_> = due.iter().filter_map(|stuck| self.world.records.get(&stuck.id)).collect();
        // Operations whose leases ended at the same time may come in any order.
        let known = listed.iter().map(|stuck| self.world.records.get(&stuck.id)).collect::<Option<Vec<_>>>();
        let ends = |records: &[&Record]| records.iter().map(|record| record.lease_until).collect::<Vec<_>>();
        let Some(known) = known.filter(|known| ends(known) == ends(&due)) else {
            return Err(format!("stuck lists {listed:?} and must list {due:?}"));
        };
        for (stuck, record) in listed.iter().zip(known) {
            let (early, late) = (Stuck::of(record, before), Stuck::of(record, after));
            let right = Stuck { stuck_for: stuck.stuck_for, ..early.clone() };
            if *stuck != right || !(early.stuck_for..=late.stuck_for).contains(&stuck.stuck_for) {
                return Err(format!("stuck lists {stuck:?} and must list {early:?}"));
            }
        }
        Ok(if listed.is_empty() { "none" } else { "some" })
    }

    /// Lets time pass. A harness moves its clock forward or every stored time back. The pace record shows which of the two it
    /// does.
    pub(super) async fn elapse(&mut self, bench: &Bench, by: Duration) -> Result<(), String> {
        bench.elapse(by).await;
        let pace_record =
            look(&*self.handles[0], &self.pace_key).await?.ok_or("the pace record is missing")?;
        let expected = self.world.records.get(&self.pace_key).map(|record| record.claimed_at);
        if expected == Some(pace_record.claimed_at) {
            self.clock.shown += by;
        } else {
            self.world.records.values_mut().for_each(|record| age(record, by));
        }
        Ok(())
    }

    /// Compares every record.
    pub(super) async fn compare_all(&self) -> Result<(), String> {
        for (number, (id, record)) in self.world.records.iter().enumerate() {
            between(look(&*self.handles[number % 2], id).await?.as_ref(), Some(record), Some(record))?;
        }
        Ok(())
    }
}

async fn look(store: &dyn Admin, id: &KeyId) -> Result<Option<Record>, String> {
    store.find(id).await.map_err(|error| format!("find answers {}", causes(&error)))
}

/// The time of the store's clock during this call, if the record that the call wrote shows it.
fn time_of_write(
    step: &Step,
    reply: &Reply,
    before: Option<&Record>,
    after: Option<&Record>,
) -> Option<SystemTime> {
    let after = after?;
    if before.is_some_and(|before| before.version == after.version && before.operation == after.operation) {
        return None;
    }
    let lease_moved = before.is_none_or(|before| before.lease_until != after.lease_until);
    match step {
        Step::Claim(request) => match reply.claim()?.origin() {
            Origin::New | Origin::Expired | Origin::Retried | Origin::TakenOver => Some(after.claimed_at),
            Origin::Reissued if lease_moved => after.lease_until.checked_sub(request.lease),
            Origin::Reissued => None,
        },
        Step::Renew(_, lease) if lease.is_zero() || lease_moved => after.lease_until.checked_sub(*lease),
        Step::Checkpoint(_, _, Repeat::Until(window)) => match after.repeat_until {
            RepeatUntil::At(end) if before.is_none_or(|before| before.repeat_until != after.repeat_until) => {
                end.checked_sub(*window)
            }
            RepeatUntil::At(_) | RepeatUntil::Never | RepeatUntil::Always => None,
        },
        Step::Complete(..) | Step::Release(..) | Step::Resolve(..) => after.state.ended_at(),
        Step::Look(_) | Step::Renew(..) | Step::Checkpoint(..) | Step::Sweep(_) | Step::Find(_) => None,
    }
}

/// Moves every time of a record into the past.
fn age(record: &mut Record, by: Duration) {
    record.claimed_at -= by;
    record.lease_until -= by;
    record.created_at -= by;
    record.expires_at -= by;
    if let RepeatUntil::At(end) = &mut record.repeat_until {
        *end -= by;
    }
    match &mut record.state {
        State::InProgress => {}
        State::Completed { ended_at, .. } | State::Failed { ended_at } => *ended_at -= by,
    }
}
