//! The external gateway. Its bookings stay, even if their callers die.

use std::sync::Arc;

use tokio::sync::watch;

/// A payment gateway that books at once and answers when the test says so. Clones share the ledger.
#[derive(Clone, Debug)]
pub(crate) struct Gateway {
    ledger: Arc<watch::Sender<Ledger>>,
}

#[derive(Debug, Default)]
struct Ledger {
    charges: usize,
    answers: bool,
}

impl Gateway {
    pub(crate) fn silent() -> Self {
        Self { ledger: Arc::new(watch::Sender::new(Ledger::default())) }
    }

    /// From now on the gateway answers every call, including the calls in progress.
    pub(crate) fn answer(&self) {
        self.ledger.send_modify(|ledger| ledger.answers = true);
    }

    pub(crate) async fn charge(&self) {
        self.ledger.send_modify(|ledger| ledger.charges += 1);
        self.until(|ledger| ledger.answers).await;
    }

    pub(crate) async fn has_charged(&self, times: usize) {
        self.until(|ledger| ledger.charges >= times).await;
    }

    pub(crate) fn charges(&self) -> usize {
        self.ledger.borrow().charges
    }

    async fn until(&self, holds: impl FnMut(&Ledger) -> bool) {
        drop(self.ledger.subscribe().wait_for(holds).await.expect("this value holds a sender"));
    }
}
