//! The test store: each call is one step by the rules under one lock, unless a switch changes that.

use std::{
    sync::{Arc, Mutex, PoisonError, atomic::Ordering},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use idem_core::{
    KeyId, KeyStore, StoredResponse,
    admin::{Admin, Decided, Decision, LoggedDecision, Stuck},
    error::{StoreError, StoreErrorKind},
    store::{
        AttemptId, Claim, ClaimOutcome, ClaimRequest, Command, OperationId, Record, RecoveryPoint, Repeat,
        Transition, state,
    },
};

use crate::{
    defect::Defect,
    rows::{Shared, put},
    rules::Now,
};

/// The size of the connection pool of [`Defect::WaitersHoldConnections`].
const CONNECTIONS: usize = 32;

/// One handle of the store; the handles of one store share its rows.
#[derive(Debug)]
pub(crate) struct FaultyStore {
    pub(crate) shared: Arc<Shared>,
    /// The write that this handle has answered and not done yet, with [`Defect::AnsweredBeforeWritten`].
    unwritten: Mutex<Option<Record>>,
}

impl FaultyStore {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, unwritten: Mutex::default() }
    }

    pub(crate) fn wrong(&self, defect: Defect) -> bool {
        self.shared.wrong(defect)
    }

    /// The one atomic step of every call without a defect.
    fn step<A>(
        &self,
        id: &KeyId,
        decide: impl FnOnce(Option<&Record>, Now) -> Transition<A>,
    ) -> Result<A, StoreError> {
        self.catch_up();
        let name = self.shared.name(id);
        let mut rows = self.shared.rows();
        let step = decide(rows.get(&name).map(|row| &row.record), self.shared.now());
        if let Some(record) = step.write {
            if self.wrong(Defect::AnsweredBeforeWritten) {
                *self.unwritten.lock().unwrap_or_else(PoisonError::into_inner) = Some(record);
            } else {
                put(&mut rows, &name, record);
            }
        }
        self.shared.calls.notify_waiters();
        step.answer
    }

    /// Does the write that an earlier call of this handle left undone.
    fn catch_up(&self) {
        if let Some(record) = self.unwritten.lock().unwrap_or_else(PoisonError::into_inner).take() {
            put(&mut self.shared.rows(), &self.shared.name(&record.id), record);
        }
    }

    pub(crate) fn read(&self, id: &KeyId) -> Option<Record> {
        self.catch_up();
        self.shared.rows().get(&self.shared.name(id)).map(|row| row.record.clone())
    }

    async fn write(&self, id: &KeyId, command: Command<'_>, in_two: Defect) -> Result<(), StoreError> {
        if self.shared.waiting.load(Ordering::SeqCst) >= CONNECTIONS {
            return Err(StoreError::new(StoreErrorKind::Unavailable, "write"));
        }
        let decide = |row: Option<&Record>, now| self.shared.rules.write(row, &command, now);
        if self.wrong(in_two) { self.step_in_two(id, decide).await } else { self.step(id, decide) }
    }

    fn renew_namesakes(&self, id: &KeyId, lease: Duration) {
        let now = self.shared.now();
        for row in self.shared.rows().values_mut() {
            if row.record.id.key() == id.key() && row.record.id != *id {
                row.record = self.shared.rules.renewed(&row.record, lease, now);
            }
        }
    }

    pub(crate) fn claim_in_one(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        self.step(&request.id, |row, now| self.shared.rules.claim(row, request, now))
    }
}

#[async_trait]
impl KeyStore for FaultyStore {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        if self.wrong(Defect::UnsyncedClaimUnseen) && !request.needs_sync {
            return state::claim(None, request, SystemTime::UNIX_EPOCH, OperationId::random()).answer;
        }
        self.claim_by_defect(request).await
    }

    fn takes_unsynced_claims(&self) -> bool {
        self.wrong(Defect::UnsyncedClaimUnseen)
    }

    fn takes_start_records(&self) -> bool {
        self.wrong(Defect::StartRecordRepeats)
    }

    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>, StoreError> {
        self.step(&request.id, |row, now| self.shared.rules.look(row, request, now))
    }

    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<(), StoreError> {
        self.write(claim.id(), Command::Renew(claim, lease), Defect::RenewWithoutCompare).await?;
        if self.wrong(Defect::RenewsEveryScope) {
            self.renew_namesakes(claim.id(), lease);
        }
        Ok(())
    }

    async fn checkpoint(
        &self,
        claim: &Claim,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), StoreError> {
        let command = Command::Checkpoint(claim, point, repeat);
        self.write(claim.id(), command, Defect::CheckpointWithoutCompare).await
    }

    async fn complete(
        &self,
        claim: &Claim,
        response: &StoredResponse,
        retention: Duration,
    ) -> Result<(), StoreError> {
        let command = Command::Complete(claim, response, retention);
        self.write(claim.id(), command, Defect::CompleteWithoutCompare).await
    }

    async fn release(&self, claim: &Claim, retention: Duration) -> Result<(), StoreError> {
        self.write(claim.id(), Command::Release(claim, retention), Defect::ReleaseWithoutCompare).await
    }

    async fn ended(&self, claim: &Claim) {
        if self.wrong(Defect::NoticeDeletes) {
            self.shared.rows().remove(&self.shared.name(claim.id()));
        }
    }
}

#[async_trait]
impl Admin for FaultyStore {
    async fn sweep(&self, limit: u32) -> Result<u64, StoreError> {
        self.catch_up();
        let all = limit == 0 && self.wrong(Defect::SweepZeroMeansAll);
        let limit = if all { usize::MAX } else { limit as usize };
        let due = |record: &Record, now: Now| match self.shared.rules.0 {
            Some(Defect::SweepByAge) => now.store >= record.expires_at,
            Some(Defect::SweepTakesWhatEnded) => record.state.ended_at().is_some(),
            _ => record.is_expired(now.store),
        };
        let now = self.shared.now();
        if self.wrong(Defect::SweepPicksThenDeletes) || self.wrong(Defect::SweepCountsPicks) {
            return Ok(self.sweep_in_two(limit).await);
        }
        let mut rows = self.shared.rows();
        let looked_at = if self.wrong(Defect::SweepStopsAtTheLiving) { limit } else { usize::MAX };
        let most = if self.wrong(Defect::SweepIgnoresLimit) { usize::MAX } else { limit };
        let expired = rows.iter().take(looked_at).filter(|(_, row)| {
            let copy = row.before.as_ref().filter(|_| self.wrong(Defect::SweepReadsCopy));
            due(copy.unwrap_or(&row.record), now)
        });
        let names: Vec<_> = expired.map(|(name, _)| name.clone()).take(most).collect();
        if names.is_empty() && self.wrong(Defect::SweepOfNothingFails) {
            return Err(StoreError::new(StoreErrorKind::Corrupt, "sweep"));
        }
        for name in &names {
            rows.remove(name);
        }
        Ok(names.len() as u64)
    }

    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>, StoreError> {
        self.catch_up();
        let now = self.shared.now().store;
        let mut rows = self.shared.rows();
        for row in rows.values_mut().filter(|row| row.record.is_stuck(now)) {
            row.record.version += u64::from(self.wrong(Defect::StuckWrites));
        }
        let listed = |record: &Record| {
            record.is_stuck(now) || (self.wrong(Defect::StuckListsLive) && record.state.ended_at().is_none())
        };
        let stuck = rows.values().filter(|row| listed(&row.record)).map(|row| Stuck::of(&row.record, now));
        let each = if self.wrong(Defect::StuckIgnoresLimit) { u32::MAX } else { limit };
        let mut stuck = Stuck::longest(stuck.collect(), each);
        for stuck in &mut stuck {
            match self.shared.rules.0 {
                Some(Defect::StuckForgetsDoubt) => stuck.in_doubt = false,
                Some(Defect::StuckForNothing) => stuck.stuck_for = Duration::ZERO,
                Some(Defect::StuckForgetsNames) => (stuck.point, stuck.route) = (None, None),
                Some(Defect::StuckUnderItsFirstVersion) => stuck.version = 1,
                _ => {}
            }
        }
        if self.wrong(Defect::StuckYoungestFirst) {
            stuck.reverse();
        }
        if self.wrong(Defect::StuckHidesKinds) {
            stuck.truncate(limit as usize);
        }
        Ok(stuck)
    }

    async fn find(&self, id: &KeyId) -> Result<Option<Record>, StoreError> {
        if self.wrong(Defect::FindReadsCopy)
            && let Some(row) = self.shared.rows().get(&self.shared.name(id))
            && let Some(before) = &row.before
        {
            return Ok(Some(before.clone()));
        }
        let found = self.read(id);
        if found.is_none() && self.wrong(Defect::FindOfNothingFails) {
            return Err(StoreError::new(StoreErrorKind::Corrupt, "find"));
        }
        if self.wrong(Defect::FindForgets)
            && let Some(record) = &found
            && record.is_expired(self.shared.now().store)
        {
            self.shared.rows().remove(&self.shared.name(id));
        }
        Ok(found)
    }

    async fn resolve(
        &self,
        seen: &Record,
        decision: &Decision,
        decided: &Decided,
        retention: Duration,
    ) -> Result<(), StoreError> {
        let command = Command::Resolve(seen, decision, retention, AttemptId::random());
        let decide = |row: Option<&Record>, now: Now| {
            let step = self.shared.rules.write(row, &command, now);
            let is_logged = match self.shared.rules.0 {
                Some(Defect::LogsRefusals) => step.write.is_some() || step.answer.is_err(),
                Some(Defect::LogsRepeats) => step.answer.is_ok(),
                _ => step.write.is_some(),
            };
            if is_logged {
                let entry = LoggedDecision::of(seen, decision, decided, now.store);
                self.shared.log().push((seen.id.clone(), entry));
            }
            step
        };
        if self.wrong(Defect::ResolveWithoutCompare) {
            self.step_in_two(&seen.id, decide).await
        } else {
            self.step(&seen.id, decide)
        }
    }

    async fn decisions(&self, id: &KeyId) -> Result<Vec<LoggedDecision>, StoreError> {
        let operation = self.read(id).map(|record| record.operation);
        let log = self.shared.log();
        let about = log.iter().filter(|(about, _)| about == id).map(|(_, entry)| entry.clone());
        Ok(match self.shared.rules.0 {
            Some(Defect::LogGoesWithRecord) => {
                about.filter(|entry| Some(entry.operation) == operation).collect()
            }
            _ => about.collect(),
        })
    }
}
