//! The limits of a queued job: a relay obeys a stop, and counts the runs that kill their process like a worker.

use std::{sync::Arc, time::Duration};

use tokio::{sync::Mutex, time::timeout};

use super::failure::write_note;
use crate::{
    Error,
    error::ErrorKind,
    run::Run,
    verdict::{Note, bound, is_takeover},
};

/// The longest wait for the lock `suspects`. The run has its permit and its key meanwhile.
const WAIT: Duration = Duration::from_secs(5);

/// Returns whether a relay may run the job, and otherwise leaves it to a person. `was_left` says that the record
/// has that note already.
///
/// If the last run never returned, this one counts as a death until it returns, and holds the lock `suspects`: one of
/// the runs that have died together may have killed the others.
///
/// # Errors
/// Those of a checkpoint. `Unavailable` if the lock stays taken.
pub(super) async fn may_run(run: &Run, suspects: Arc<Mutex<()>>, was_left: bool) -> Result<bool, Error> {
    let mut progress = run.lock().await;
    let facts = run.facts(&progress);
    if let Some(bound) = bound(&facts) {
        if !was_left {
            write_note(run, &mut progress, &facts, Some(Note::Left(bound)), None).await;
        }
        return Ok(false);
    }
    if !is_takeover(&facts) {
        return Ok(true);
    }
    if !progress.journal.tries.has_returned {
        // Nothing renews the lease before the work starts.
        let wait = WAIT.min(run.policy.lease_span() / 4);
        let busy = |_| Error::new(ErrorKind::Unavailable, "it waits for another job whose last run has died");
        let alone = timeout(wait, suspects.lock_owned()).await.map_err(busy)?;
        run.permit(|permit| permit.as_mut().map(|permit| permit.hold(alone)));
        progress.journal.tries.deaths += 1;
    }
    progress.journal.tries.has_returned = false;
    let name = progress.journal.last_name();
    run.settle_journal(&mut progress, &name).await.map(|()| true)
}
