//! A service on a host without lasting tasks, which runs what is due when it is told to.

use std::{
    mem,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::Mutex,
    time::{Instant, timeout, timeout_at},
};
use tracing::warn;

use crate::{
    error::StoreError,
    outbox::{Relay, RelayReport},
    run::cancel_safety::shield,
    worker::{Report, Worker, deadline::Deadline},
};

/// What one call of [`Running::pass`](super::Running::pass) has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pass {
    /// The operations that the worker has taken up, and the rows that it has deleted.
    pub worker: Report,
    /// The jobs and events of the relay.
    pub relay: RelayReport,
    /// Whether the time limit or a stop has ended the call, so that more may be due.
    pub is_cut_short: bool,
}

/// The parts that run only during a pass. They remember their backoffs from one pass to the next.
#[derive(Debug)]
pub(super) struct OnDemand {
    worker: Option<Worker>,
    relay: Option<Relay>,
    /// Passes take turns, so that a quick timer does not multiply the limits of the relay.
    turn: Mutex<()>,
    is_stopped: Arc<AtomicBool>,
}

/// The result of a pass, which logs its error unless the caller takes it out.
struct Outcome(Result<Pass, StoreError>);

impl Drop for Outcome {
    fn drop(&mut self) {
        if let Err(error) = &self.0 {
            warn!(%error, "a pass has failed after its caller had left");
        }
    }
}

impl OnDemand {
    pub(super) fn new(worker: Option<Worker>, relay: Option<Relay>) -> Self {
        Self { worker, relay, turn: Mutex::default(), is_stopped: Arc::default() }
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// Lets no pass begin anything more, and waits for the current one.
    pub(super) async fn stop(&self, within: Duration) {
        self.is_stopped.store(true, Ordering::Relaxed);
        drop(timeout(within, self.turn.lock()).await);
    }

    /// Continues if its caller drops it. Otherwise it would leave a batch published but not marked.
    pub(super) async fn pass(self: Arc<Self>, at: Instant) -> Result<Pass, StoreError> {
        let deadline = Deadline { at, is_stopped: Arc::clone(&self.is_stopped) };
        let mut outcome = shield(async move { Outcome(self.take_turn(&deadline).await) }).await;
        mem::replace(&mut outcome.0, Ok(Pass::default()))
    }

    async fn take_turn(&self, deadline: &Deadline) -> Result<Pass, StoreError> {
        let turn = timeout_at(deadline.at, self.turn.lock()).await;
        if turn.is_err() || self.is_stopped() {
            return Ok(Pass { is_cut_short: true, ..Pass::default() });
        }
        let (pass, swept) = tokio::join!(self.run_until(deadline), self.sweep());
        let mut pass = pass?;
        pass.worker.swept = swept?;
        Ok(pass)
    }

    /// Repeats rounds, since a finding lets a handler finish, which may queue a job.
    async fn run_until(&self, deadline: &Deadline) -> Result<Pass, StoreError> {
        let mut relay = self.relay.clone();
        if let Some(relay) = &mut relay {
            relay.deadline = Some(deadline.clone());
        }
        let mut pass = Pass::default();
        while !deadline.has_passed() {
            let (operations, messages) = tokio::join!(self.take_up(deadline), pass_of(relay.as_ref()));
            let operations = operations?;
            let messages = messages?;
            pass.worker.settled += operations.settled;
            pass.worker.unsettled += operations.unsettled;
            pass.relay.add(messages);
            if operations.settled == 0 && messages.published + messages.dead == 0 {
                break;
            }
        }
        Ok(Pass { is_cut_short: deadline.has_passed(), ..pass })
    }

    async fn take_up(&self, deadline: &Deadline) -> Result<Report, StoreError> {
        let Some(worker) = &self.worker else { return Ok(Report::default()) };
        worker.take_up(Some(deadline)).await
    }

    async fn sweep(&self) -> Result<u64, StoreError> {
        let Some(worker) = &self.worker else { return Ok(0) };
        worker.sweep_batches(1).await
    }
}

async fn pass_of(relay: Option<&Relay>) -> Result<RelayReport, StoreError> {
    let Some(relay) = relay else { return Ok(RelayReport::default()) };
    relay.pass().await
}
