//! Counts the runs of a queued job that kill their process, as the worker counts its own.

use std::sync::Arc;

use tokio::{
    sync::{Mutex, OwnedMutexGuard},
    time::timeout,
};

use super::Run;
use crate::{Error, error::ErrorKind, verdict::is_takeover};

impl Run {
    /// Notes that a relay resumes the operation. If the last run never returned, this one counts as a death until it
    /// returns, and holds the lock `suspects`: one of the runs that have died together may have killed the others.
    ///
    /// # Errors
    /// Those of a checkpoint. `Unavailable` if the lock stays taken for half of `max_execution`.
    pub(crate) async fn note_queued_run(
        &self,
        suspects: Arc<Mutex<()>>,
    ) -> Result<Option<OwnedMutexGuard<()>>, Error> {
        if !is_takeover(&self.facts_of_claim()) {
            return Ok(None);
        }
        let has_returned = self.lock_running().await?.journal.tries.has_returned;
        let mut alone = None;
        if !has_returned {
            let busy =
                |_| Error::new(ErrorKind::Unavailable, "it waits for other jobs whose process has died");
            alone = Some(timeout(self.policy.max_execution / 2, suspects.lock_owned()).await.map_err(busy)?);
        }
        let mut progress = self.lock_running().await?;
        progress.journal.tries.has_returned = false;
        progress.journal.tries.deaths += u32::from(!has_returned);
        let name = progress.journal.last_name();
        self.settle_journal(&mut progress, &name).await?;
        Ok(alone)
    }
}
