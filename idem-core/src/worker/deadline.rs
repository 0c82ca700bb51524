//! The limit of a pass on demand.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use tokio::time::Instant;

/// A pass begins nothing after this time, or once its service has been told to stop.
#[derive(Clone, Debug)]
pub(crate) struct Deadline {
    pub(crate) at: Instant,
    pub(crate) is_stopped: Arc<AtomicBool>,
}

impl Deadline {
    pub(crate) fn has_passed(&self) -> bool {
        Instant::now() >= self.at || self.is_stopped.load(Ordering::Relaxed)
    }
}
