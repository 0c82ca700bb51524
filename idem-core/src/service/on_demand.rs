//! A service on a host without lasting tasks, which runs what is due when it is told to.

use tokio::{
    sync::Mutex,
    time::{Instant, timeout_at},
};

use crate::{
    error::StoreError,
    outbox::{Relay, RelayReport},
    worker::{Report, Worker},
};

/// What one call of [`Running::pass`](super::Running::pass) has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pass {
    /// The operations that the worker has taken up, and the rows that it has deleted.
    pub worker: Report,
    /// The jobs and events of the relay.
    pub relay: RelayReport,
    /// Whether the time limit has ended the call, so that more may be due.
    pub is_cut_short: bool,
}

/// The parts that run only during a pass. They remember their backoffs from one pass to the next.
#[derive(Debug)]
pub(super) struct OnDemand {
    worker: Option<Worker>,
    relay: Option<Relay>,
    /// Passes take turns, so that a quick timer does not multiply the limits of the relay.
    turn: Mutex<()>,
}

impl OnDemand {
    pub(super) fn new(worker: Option<Worker>, relay: Option<Relay>) -> Self {
        Self { worker, relay, turn: Mutex::default() }
    }

    pub(super) async fn pass(&self, deadline: Instant) -> Result<Pass, StoreError> {
        let Ok(_turn) = timeout_at(deadline, self.turn.lock()).await else {
            return Ok(Pass { is_cut_short: true, ..Pass::default() });
        };
        let (pass, swept) = tokio::join!(self.run_until(deadline), self.sweep());
        let mut pass = pass?;
        pass.worker.swept = swept?;
        Ok(pass)
    }

    /// Repeats rounds, since a finding lets a handler finish, which may queue a job.
    async fn run_until(&self, deadline: Instant) -> Result<Pass, StoreError> {
        let mut relay = self.relay.clone();
        if let Some(relay) = &mut relay {
            relay.deadline = Some(deadline);
        }
        let mut pass = Pass::default();
        while Instant::now() < deadline {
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
        Ok(Pass { is_cut_short: Instant::now() >= deadline, ..pass })
    }

    async fn take_up(&self, deadline: Instant) -> Result<Report, StoreError> {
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
