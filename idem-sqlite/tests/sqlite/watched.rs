//! A store that calls the test before and after each write, commits of transactions included.

use std::{fmt, future::pending, pin::Pin, sync::Arc, time::Duration};

use async_trait::async_trait;
use idem_core::{
    KeyId, KeyStore, StoredResponse,
    admin::{Admin, Decided, Decision, LoggedDecision, Stuck},
    error::StoreError,
    store::{Claim, ClaimOutcome, ClaimRequest, Record, RecoveryPoint, Repeat, probe::Probe},
};
use idem_sqlite::SqliteStore;

type Result<T> = std::result::Result<T, StoreError>;
/// Gets the name of the write, and whether it is done.
type Hook = dyn Fn(&str, bool) -> Result<()> + Send + Sync;

#[derive(Clone)]
pub(crate) struct Watched(pub(crate) SqliteStore, pub(crate) Arc<Hook>);

impl Watched {
    async fn around<T>(&self, name: &str, write: impl Future<Output = Result<T>>) -> Result<T> {
        self.1(name, false)?;
        let answer = write.await;
        self.1(name, true).and(answer)
    }
}

impl fmt::Debug for Watched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[async_trait]
impl Probe for Watched {
    async fn starting(&self) {}
    async fn killed(&self) {
        pending::<()>().await;
    }
    async fn commit(
        &self,
        _: Option<String>,
        commit: Pin<Box<dyn Future<Output = Result<()>> + Send>>,
    ) -> Result<()> {
        self.around("commit", commit).await
    }
    fn left(&self, _: Option<String>) {}
}

#[async_trait]
impl KeyStore for Watched {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome> {
        let outcome = self.around("claim", self.0.claim(request)).await?;
        let ClaimOutcome::Claimed(claim) = outcome else { return Ok(outcome) };
        Ok(ClaimOutcome::Claimed(claim.probed(Arc::new(self.clone()))))
    }
    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>> {
        self.0.look(request).await
    }
    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<()> {
        self.around("renew", self.0.renew(claim, lease)).await
    }
    async fn checkpoint(&self, claim: &Claim, point: &RecoveryPoint, repeat: Repeat) -> Result<()> {
        self.around("checkpoint", self.0.checkpoint(claim, point, repeat)).await
    }
    async fn complete(&self, claim: &Claim, response: &StoredResponse, retention: Duration) -> Result<()> {
        self.around("complete", self.0.complete(claim, response, retention)).await
    }
    async fn release(&self, claim: &Claim, retention: Duration) -> Result<()> {
        self.around("release", self.0.release(claim, retention)).await
    }
    async fn ended(&self, _: &Claim) {}
}

#[async_trait]
impl Admin for Watched {
    async fn sweep(&self, limit: u32) -> Result<u64> {
        self.0.sweep(limit).await
    }
    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>> {
        self.0.stuck(limit).await
    }
    async fn find(&self, id: &KeyId) -> Result<Option<Record>> {
        self.0.find(id).await
    }
    async fn resolve(
        &self,
        seen: &Record,
        decision: &Decision,
        by: &Decided,
        retention: Duration,
    ) -> Result<()> {
        self.0.resolve(seen, decision, by, retention).await
    }
    async fn decisions(&self, id: &KeyId) -> Result<Vec<LoggedDecision>> {
        self.0.decisions(id).await
    }
}
