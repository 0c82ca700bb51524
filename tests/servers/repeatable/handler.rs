//! The handlers. A header tells them how to end, since no header of theirs is part of the fingerprint.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use idem::prelude::*;
use tokio::sync::Semaphore;

/// The header with the handler's instruction.
pub(crate) const END: &str = "test-end";

/// Counts the runs of all handlers, and lets a test hold them.
#[derive(Clone)]
pub(crate) struct Till {
    runs: Arc<AtomicUsize>,
    held: Arc<Semaphore>,
    released: Arc<Semaphore>,
}

impl Till {
    pub(crate) fn new() -> Self {
        Self {
            runs: Arc::default(),
            held: Arc::new(Semaphore::new(0)),
            released: Arc::new(Semaphore::new(0)),
        }
    }

    pub(crate) fn runs(&self) -> usize {
        self.runs.load(Ordering::SeqCst)
    }

    /// Returns when one more handler is held.
    pub(crate) async fn holds(&self) {
        self.held.acquire().await.unwrap().forget();
    }

    pub(crate) fn release(&self) {
        self.released.add_permits(1);
    }

    /// The unchanged handler. `end` is `panic`, `hang`, or a status that may follow `hold ` or `large `.
    pub(crate) async fn pay(&self, end: &str) -> (u16, String) {
        let run = self.runs.fetch_add(1, Ordering::SeqCst) + 1;
        let (manner, status) = end.split_once(' ').unwrap_or((end, end));
        let mut body = format!("run {run}");
        match manner {
            "panic" => panic!("the test has asked for it"),
            "hang" => {
                self.held.add_permits(1);
                pending::<()>().await;
            }
            "hold" => {
                self.held.add_permits(1);
                self.released.acquire().await.unwrap().forget();
            }
            "large" => body = " ".repeat(Policy::MAX_RESPONSE + 1),
            _ => {}
        }
        (status.parse().unwrap(), body)
    }

    /// The converted handler. It fails in the place that `end` names, or succeeds.
    pub(crate) async fn converted(&self, mut op: Operation, end: &str) -> Result<Reply, Problem> {
        let fail_at = |place: &str| if end == place { Err(std::io::Error::other("down")) } else { Ok(()) };
        fail_at("start")?;
        op.record("price", 900).await?;
        fail_at("value")?;
        let call = async |_| {
            self.runs.fetch_add(1, Ordering::SeqCst);
            Ok(fail_at("call")?)
        };
        op.effect("charge", Effect::keyed(Duration::from_hours(6)), call).await?;
        fail_at("result")?;
        Ok(op.complete(StoredResponse::new(201, "converted")?).await?.into())
    }
}
