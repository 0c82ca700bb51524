//! The store on those files. Each call runs on a blocking thread.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use idem_core::{
    KeyId, KeyStore, StoredResponse,
    admin::{Admin, Decided, Decision, LoggedDecision, Stuck},
    error::StoreError,
    store::{
        AttemptId, Claim, ClaimOutcome, ClaimRequest, Command, OperationId, Record, RecoveryPoint, Repeat,
        Transition, blocking, state,
    },
};

use super::{Mistake, files::Files};

#[derive(Clone, Debug)]
pub(super) struct Store(pub(super) Arc<Files>);

impl Store {
    async fn on_thread<T: Send + 'static>(
        &self,
        id: &KeyId,
        call: impl FnOnce(&Files, &KeyId) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (files, id) = (Arc::clone(&self.0), id.clone());
        blocking::run("call", move || call(&files, &id)).await
    }

    async fn write(
        &self,
        id: &KeyId,
        command: Command<'_>,
        log: impl FnOnce(SystemTime) -> Option<LoggedDecision> + Send + 'static,
    ) -> Result<(), StoreError> {
        if self.0.makes(Mistake::FutureHoldsTheLock) {
            return self.step_in_future(id, |record, now| state::write(record, &command, now), log).await;
        }
        let (files, id) = (Arc::clone(&self.0), id.clone());
        blocking::write(command, move |command| {
            files.step(&id, |record, now| state::write(record, command, now), log)
        })
        .await
    }

    /// The way of `tokio::fs`: each access to a file has a thread of its own.
    async fn step_in_future<T>(
        &self,
        id: &KeyId,
        decide: impl FnOnce(Option<&Record>, SystemTime) -> Transition<T>,
        log: impl FnOnce(SystemTime) -> Option<LoggedDecision>,
    ) -> Result<T, StoreError> {
        let _lock = self.on_thread(id, |files, id| Ok(files.lock_file(id))).await?;
        let old = self.on_thread(id, Files::read).await?;
        let now = self.0.now();
        let Transition { write, answer } = decide(old.as_ref(), now);
        if let Some(new) = write {
            let entry = log(now);
            let write = move |files: &Files, _: &KeyId| {
                files.write(&new, entry);
                Ok(())
            };
            self.on_thread(id, write).await?;
        }
        answer
    }
}

#[async_trait]
impl KeyStore for Store {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        let fresh = OperationId::random();
        if self.0.makes(Mistake::FutureHoldsTheLock) {
            return self
                .step_in_future(&request.id, |old, now| state::claim(old, request, now, fresh), |_| None)
                .await;
        }
        let files = Arc::clone(&self.0);
        blocking::claim(request, move |request| {
            files.step(&request.id, |old, now| state::claim(old, request, now, fresh), |_| None)
        })
        .await
    }

    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>, StoreError> {
        let record = self.find(&request.id).await?;
        state::look(record.as_ref(), request, self.0.now())
    }

    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<(), StoreError> {
        self.write(claim.id(), Command::Renew(claim, lease), |_| None).await
    }

    async fn checkpoint(
        &self,
        claim: &Claim,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), StoreError> {
        self.write(claim.id(), Command::Checkpoint(claim, point, repeat), |_| None).await
    }

    async fn complete(
        &self,
        claim: &Claim,
        response: &StoredResponse,
        retention: Duration,
    ) -> Result<(), StoreError> {
        self.write(claim.id(), Command::Complete(claim, response, retention), |_| None).await
    }

    async fn release(&self, claim: &Claim, retention: Duration) -> Result<(), StoreError> {
        self.write(claim.id(), Command::Release(claim, retention), |_| None).await
    }

    async fn ended(&self, _: &Claim) {}
}

#[async_trait]
impl Admin for Store {
    async fn sweep(&self, limit: u32) -> Result<u64, StoreError> {
        let files = Arc::clone(&self.0);
        blocking::run("sweep", move || {
            let expired = files.scan()?.into_iter().filter(|record| record.is_expired(files.now()));
            Ok(expired.filter(|record| files.delete_if_expired(&record.id)).take(limit as usize).count()
                as u64)
        })
        .await
    }

    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>, StoreError> {
        let files = Arc::clone(&self.0);
        let (records, now) = blocking::run("stuck", move || Ok((files.scan()?, files.now()))).await?;
        let stuck = records.iter().filter(|record| record.is_stuck(now));
        Ok(Stuck::longest(stuck.map(|record| Stuck::of(record, now)).collect(), limit))
    }

    async fn find(&self, id: &KeyId) -> Result<Option<Record>, StoreError> {
        self.on_thread(id, Files::read).await
    }

    async fn resolve(
        &self,
        seen: &Record,
        decision: &Decision,
        decided: &Decided,
        retention: Duration,
    ) -> Result<(), StoreError> {
        let entry = (seen.clone(), decision.clone(), decided.clone());
        let log = move |now| Some(LoggedDecision::of(&entry.0, &entry.1, &entry.2, now));
        self.write(&seen.id, Command::Resolve(seen, decision, retention, AttemptId::random()), log).await
    }

    async fn decisions(&self, id: &KeyId) -> Result<Vec<LoggedDecision>, StoreError> {
        self.on_thread(id, |files, id| Ok(files.decisions(id))).await
    }
}
