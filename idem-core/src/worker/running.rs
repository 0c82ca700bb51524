//! The tasks of a worker that has started, and how they stop.

use std::{fmt, future::pending, time::Duration};

use async_trait::async_trait;
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, timeout_at},
};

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
pub struct Running {
    pub(super) stop: watch::Sender<bool>,
    pub(super) parts: Vec<JoinHandle<()>>,
}

impl Running {
    /// Starts a task without a worker.
    pub(crate) fn of_task(task: impl Task) -> Self {
        let (stop, asked) = watch::channel(false);
        Self { stop, parts: vec![spawn(Box::new(task).run(Stop(asked)))] }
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

#[expect(clippy::disallowed_methods, reason = "the worker stops the tasks of its parts")]
pub(super) fn spawn(part: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(part)
}
