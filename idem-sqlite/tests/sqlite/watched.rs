//! A store that calls the test before and after each write, commits of transactions included.

use std::{fmt, future::pending, pin::Pin, sync::Arc};

use async_trait::async_trait;
use idem_core::{
    KeyStore as _,
    admin::Admin,
    error::StoreError,
    store::{ClaimOutcome, ClaimRequest, probe::Probe},
};
use idem_sqlite::SqliteStore;
use idem_test_helpers::Hook;

type Result<T> = std::result::Result<T, StoreError>;
/// Gets the name of the write, and whether it is done.
type Watcher = dyn Fn(&str, bool) -> Result<()> + Send + Sync;

#[derive(Clone)]
pub(crate) struct Watched(pub(crate) SqliteStore, pub(crate) Arc<Watcher>);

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
impl Hook for Watched {
    fn store(&self) -> &dyn Admin {
        &self.0
    }
    async fn around<T: Send>(
        &self,
        name: &'static str,
        write: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        self.1(name, false)?;
        let answer = write.await;
        self.1(name, true).and(answer)
    }
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome> {
        let outcome = self.around("claim", self.0.claim(request)).await?;
        let ClaimOutcome::Claimed(claim) = outcome else { return Ok(outcome) };
        Ok(ClaimOutcome::Claimed(claim.probed(Arc::new(self.clone()))))
    }
    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>> {
        self.0.look(request).await
    }
    fn takes_start_records(&self) -> bool {
        self.0.takes_start_records()
    }
}
