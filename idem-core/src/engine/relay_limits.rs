//! The limits of a queued job: like a worker, a relay obeys an operator's stop, and counts the runs that
//! crash their process.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::{Mutex, OwnedMutexGuard},
    time::timeout,
};

use super::failure::write_note;
use crate::{
    Error,
    error::ErrorKind,
    run::Run,
    verdict::{EndNote, is_takeover, worker_limit},
};

/// The longest wait for the `crash_lock`. The run holds its permit and its key meanwhile.
const WAIT: Duration = Duration::from_secs(5);

/// One attempt's access to the lock under which a relay's crashed jobs run one at a time.
pub(crate) struct CrashLock {
    mutex: Arc<Mutex<()>>,
    max_wait: Duration,
    has_timed_out: AtomicBool,
}

/// A lock that no other attempt shares.
impl Default for CrashLock {
    fn default() -> Self {
        Self::new(Arc::default(), Duration::MAX)
    }
}

impl CrashLock {
    /// The wait ends well before `attempt_timeout`, so that the relay does not take it for a slow job.
    pub(crate) fn new(mutex: Arc<Mutex<()>>, attempt_timeout: Duration) -> Self {
        Self { mutex, max_wait: WAIT.min(attempt_timeout / 2), has_timed_out: AtomicBool::new(false) }
    }

    /// Returns whether the run has given up its wait for the lock, so that its work has not started.
    pub(crate) fn has_timed_out(&self) -> bool {
        self.has_timed_out.load(Ordering::Relaxed)
    }

    async fn acquire(&self, lease: Duration) -> Result<OwnedMutexGuard<()>, Error> {
        // Nothing renews the lease before the work starts.
        let wait = self.max_wait.min(lease / 4);
        timeout(wait, Arc::clone(&self.mutex).lock_owned()).await.map_err(|_| {
            self.has_timed_out.store(true, Ordering::Relaxed);
            Error::new(ErrorKind::Unavailable, "it waits for another job whose last run has died")
        })
    }
}

/// Admits a relay's run of a job, and commits what the run needs before its work starts. Returns `false` if
/// the job has reached a limit, and is left to a person instead. `was_left_to_person` says that the record
/// has that note already.
///
/// If the job's last run never returned, this run counts as crashed until it returns, and holds the
/// `crash_lock`. Jobs that have crashed together then run one at a time, since one of them may have killed
/// the process of the others.
///
/// # Errors
/// The errors of a checkpoint. `Unavailable` if the lock stays taken.
pub(super) async fn admit_job_run(
    run: &Run,
    crash_lock: Arc<CrashLock>,
    was_left_to_person: bool,
) -> Result<bool, Error> {
    let mut progress = run.lock().await;
    let facts = run.facts(&progress);
    if let Some(limit) = worker_limit(&facts) {
        if !was_left_to_person {
            write_note(run, &mut progress, &facts, Some(EndNote::LeftToPerson(limit)), None).await;
        }
        return Ok(false);
    }
    if !is_takeover(&facts) {
        return Ok(true);
    }
    if !progress.journal.tries.has_returned {
        let crash_guard = crash_lock.acquire(run.policy.lease_span()).await?;
        run.permit(|permit| permit.as_mut().map(|permit| permit.hold(crash_guard)));
        progress.journal.tries.crashed_runs += 1;
    }
    progress.journal.tries.has_returned = false;
    let point = progress.journal.last_point();
    run.commit_journal(&mut progress, point).await.map(|()| true)
}
