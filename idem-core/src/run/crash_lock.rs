//! The lock under which jobs that have crashed run one at a time.
//!
//! Suppose a relay runs ten jobs, and one of them kills the process. If all ten ran together again, all would
//! die again, and all would reach the limit of crashed runs. So a job whose last run never returned takes
//! this lock first. The other nine then do not run beside the job that kills the process.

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

use crate::{Error, error::ErrorKind};

/// The longest wait for the lock. The run holds its permit and its key meanwhile.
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

    /// Returns whether the run has ended its wait for the lock, so that its work has not started.
    pub(crate) fn has_timed_out(&self) -> bool {
        self.has_timed_out.load(Ordering::Relaxed)
    }

    pub(crate) async fn acquire(&self, lease: Duration) -> Result<OwnedMutexGuard<()>, Error> {
        // Nothing renews the lease before the work starts.
        let wait = self.max_wait.min(lease / 4);
        timeout(wait, Arc::clone(&self.mutex).lock_owned()).await.map_err(|_| {
            self.has_timed_out.store(true, Ordering::Relaxed);
            Error::new(ErrorKind::Unavailable, "it waits for another job whose last run has died")
        })
    }
}
