//! Says when a single pass has to stop beginning new work.
//!
//! A host without lasting tasks calls `pass(within)`, as from a timer (`service/on_demand.rs`). That pass
//! begins nothing once its time is over or the service is told to stop. Handlers that have started go on.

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
