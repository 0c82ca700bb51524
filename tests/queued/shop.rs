//! A service that queues payouts.

use std::time::Duration;

use idem::{
    Effect, Engine, Job, Operation,
    outbox::{Message, MessageId, Relay, RelayReport},
};
use idem_test_kit::{Bank, Execute as _, OperationTx as _, Place, TestStore};
use tokio::time::{sleep, timeout};

pub(crate) const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

pub(crate) struct Shop<S> {
    pub(crate) store: S,
    pub(crate) bank: Bank,
    /// Its input is the amount.
    pub(crate) payout: Job<i64, ()>,
    _place: Place,
}

/// A message in the outbox.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum State {
    Waits { tries: i64 },
    Ended,
    Dead,
}

impl<S: TestStore> Shop<S> {
    pub(crate) async fn open() -> Self {
        let (store, place) = S::open().await;
        store.execute("CREATE TABLE payouts (cents bigint)").await;
        let bank = Bank::default();
        Self { payout: payout(&store, &bank, KEYED), store, bank, _place: place }
    }

    pub(crate) fn with_effect(self, effect: Effect) -> Self {
        Self { payout: payout(&self.store, &self.bank, effect), ..self }
    }

    pub(crate) fn with_key(self) -> Self {
        let store = self.store.encrypted(idem::encryption::Keyring::new(&[7; 32]).unwrap());
        Self { payout: payout(&store, &self.bank, KEYED), store, ..self }
    }

    pub(crate) fn relay(&self) -> Relay {
        Relay::without_publisher(self.store.clone()).job(&self.payout)
    }

    pub(crate) async fn emit(&self, message: Message) -> MessageId {
        let mut tx = self.store.pool().begin().await.unwrap();
        let id = self.store.add(&mut tx, message).await;
        tx.commit().await.unwrap();
        id
    }

    pub(crate) async fn queue(&self, key: &str, cents: i64) {
        self.emit(self.payout.message(key, cents).unwrap()).await;
    }

    pub(crate) async fn elapse(&self, by: Duration) {
        self.store.elapse(by).await;
    }

    /// Lets the longest pause of a message pass first.
    pub(crate) async fn later(&self, relay: &Relay) -> RelayReport {
        self.elapse(Duration::from_mins(15)).await;
        relay.pass().await.unwrap()
    }

    pub(crate) async fn booked(&self) -> Vec<i64> {
        self.store.numbers("SELECT cents FROM payouts ORDER BY cents").await
    }

    /// In the order in which the messages were added.
    pub(crate) async fn states(&self) -> Vec<State> {
        let select =
            "SELECT CASE WHEN published_at IS NOT NULL THEN 'ended' WHEN dead_at IS NOT NULL THEN 'dead'
            ELSE CAST(tries AS text) END FROM idempotency_key_outbox ORDER BY seq";
        let state = |row: String| match row.as_str() {
            "ended" => State::Ended,
            "dead" => State::Dead,
            tries => State::Waits { tries: tries.parse().unwrap() },
        };
        self.store.texts(select).await.into_iter().map(state).collect()
    }
}

pub(crate) fn payout(store: &impl TestStore, bank: &Bank, effect: Effect) -> Job<i64, ()> {
    let (store, bank) = (store.clone(), bank.clone());
    Job::new(&Engine::new(store.clone()), "pay out", async move |mut op: Operation, cents: i64| {
        op.effect("pay", effect, async |key| bank.pay(key.hex(), cents.to_string()).await).await?;
        let mut tx = store.begin(op).await?;
        tx.execute_with("INSERT INTO payouts VALUES ($1)", cents).await?;
        Ok(tx.finish(()).await?)
    })
}

/// However slow a test is, this relay waits for its jobs.
pub(crate) fn patient(relay: Relay) -> Relay {
    relay.lease(Duration::from_hours(1)).within(Duration::from_mins(10))
}

/// Waits until the condition holds. The limit only ends a test that hangs.
pub(crate) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_mins(2), waiting).await.unwrap();
}
