//! The tasks of a worker that has started, and how they stop.

use std::{
    fmt,
    future::pending,
    panic::AssertUnwindSafe,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use futures_util::FutureExt as _;
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, timeout_at},
};
use tracing::{error, warn};

/// Work that a [`Worker`](super::Worker) runs beside its own, such as the relay of an outbox.
#[async_trait]
pub trait Task: fmt::Debug + Send + Sync + 'static {
    /// Runs until the worker stops, and returns soon after that.
    async fn run(self: Box<Self>, stop: Stop);
}

/// Tells a [`Task`] when to stop.
#[derive(Clone, Debug)]
pub struct Stop(pub(super) watch::Receiver<bool>);

impl Stop {
    /// Returns whether the task has to stop.
    pub fn is_asked(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits until the task has to stop.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect.
    pub async fn asked(&mut self) {
        if self.0.wait_for(|asked| *asked).await.is_err() {
            // The worker runs for ever, because its handle was dropped.
            pending::<()>().await;
        }
    }
}

/// A worker that has started. Dropping this handle does not stop it.
#[derive(Debug)]
pub struct RunningWorker {
    stop: watch::Sender<bool>,
    parts: Vec<JoinHandle<()>>,
    /// Set once a part has panicked, or was dropped with its runtime.
    pub(crate) has_failed: Arc<AtomicBool>,
}

impl RunningWorker {
    pub(super) fn new() -> Self {
        Self { stop: watch::Sender::new(false), parts: Vec::new(), has_failed: Arc::default() }
    }

    /// Starts a relay without a worker.
    pub(crate) fn of_relay(relay: impl Task) -> Self {
        let mut running = Self::new();
        running.spawn("relay", |stop| Box::new(relay).run(stop));
        running
    }

    #[expect(clippy::disallowed_methods, reason = "the worker stops the tasks of its parts")]
    pub(super) fn spawn<F>(&mut self, name: &'static str, part: impl FnOnce(Stop) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let stop = Stop(self.stop.subscribe());
        let part = AssertUnwindSafe(part(stop.clone())).catch_unwind();
        let watched = WatchedPart { name, stop, has_failed: Arc::clone(&self.has_failed), end: End::Dropped };
        self.parts.push(tokio::spawn(async move {
            watched.note(if part.await.is_ok() { End::Returned } else { End::Panicked });
        }));
    }

    /// Stops the worker. Waits at most this long for its tasks, and then drops them.
    ///
    /// A reconciliation is dropped at once. A handler that has started continues, so drain its engine after
    /// this.
    ///
    /// # Cancel safety
    /// If the future is dropped, the tasks stop as soon as they can.
    pub async fn stop(self, within: Duration) {
        self.stop.send_replace(true);
        let until = Instant::now() + within;
        for mut part in self.parts {
            if timeout_at(until, &mut part).await.is_err() {
                part.abort();
            }
        }
    }
}

enum End {
    Returned,
    Panicked,
    Dropped,
}

/// Reports a part that has ended before its stop.
struct WatchedPart {
    name: &'static str,
    stop: Stop,
    has_failed: Arc<AtomicBool>,
    end: End,
}

impl WatchedPart {
    fn note(mut self, end: End) {
        self.end = end;
    }
}

impl Drop for WatchedPart {
    fn drop(&mut self) {
        let has_handle = self.stop.0.has_changed().is_ok();
        let early = "background work has ended early, so requests and jobs may stay unfinished";
        match self.end {
            End::Panicked => error!(part = self.name, "{early}: it has panicked; restart the process"),
            // This is also how a process exits whose handle is in a static or in a task.
            End::Dropped if has_handle && !self.stop.is_asked() => warn!(
                part = self.name,
                "{early}: its runtime has ended; call `Service::start` in the runtime that serves, and \
                 `Running::stop` before that ends"
            ),
            // Without a handle, this is how a process exits.
            End::Dropped | End::Returned => return,
        }
        self.has_failed.store(true, Ordering::Relaxed);
    }
}
