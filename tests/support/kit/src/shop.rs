//! A small service for tests: it pays out through a [`Bank`], and books each payout in the table `payouts`.

use std::time::Duration;

use crate::name_of;
use idem_core::{
    Effect, Engine, Job, Operation,
    encryption::Keyring,
    outbox::{Message, MessageId, Relay, RelayReport},
};
use tokio::time::{sleep, timeout};

use crate::{Bank, Execute as _, OperationTx as _, Place, TestStore};

/// The effect of a payout, unless a test chooses another.
pub const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

/// The service, on a database of its own.
#[derive(Debug)]
pub struct Shop<S> {
    /// It has the keys, the outbox and the table `payouts`.
    pub store: S,
    /// Its ledger has the amount of each payout.
    pub bank: Bank,
    /// Its input is the amount in cents. A test runs it directly, or queues it.
    pub payout: Job<i64, ()>,
    _place: Place,
}

/// A message in the outbox.
#[derive(Debug, PartialEq, Eq)]
pub enum State {
    /// A relay will take it.
    Waits {
        /// The stored count.
        tries: i64,
    },
    /// It is published, or its job has ended.
    Ended,
    /// It is a dead letter.
    Dead,
}

impl<S: TestStore> Shop<S> {
    /// Makes a new database with the tables.
    pub async fn open() -> Self {
        let (store, place) = S::open().await;
        store.execute("CREATE TABLE payouts (cents bigint)").await;
        let bank = Bank::default();
        Self { payout: payout(&store, &bank, KEYED), store, bank, _place: place }
    }

    /// Calls the bank with this kind of effect.
    #[must_use]
    pub fn with_effect(self, effect: Effect) -> Self {
        Self { payout: payout(&self.store, &self.bank, effect), ..self }
    }

    /// Encrypts what the store writes.
    #[must_use]
    pub fn with_key(self) -> Self {
        let store = self.store.encrypted(Keyring::new(&[7; 32]).unwrap());
        Self { payout: payout(&store, &self.bank, KEYED), store, ..self }
    }

    /// Returns a relay that runs the queued payouts.
    pub fn relay(&self) -> Relay {
        Relay::without_publisher(self.store.clone()).job(&self.payout)
    }

    /// Commits a message.
    pub async fn emit(&self, message: Message) -> MessageId {
        let mut tx = self.store.pool().begin().await.unwrap();
        let id = self.store.add(&mut tx, message).await;
        tx.commit().await.unwrap();
        id
    }

    /// Queues a payout.
    pub async fn queue(&self, key: &str, cents: i64) {
        self.emit(name_of(&self.payout).message(key, cents).unwrap()).await;
    }

    /// Lets time pass for the store.
    pub async fn elapse(&self, by: Duration) {
        self.store.elapse(by).await;
    }

    /// Makes a pass of the relay, after the longest pause of a message.
    pub async fn later(&self, relay: &Relay) -> RelayReport {
        self.elapse(Duration::from_mins(15)).await;
        relay.pass().await.unwrap()
    }

    /// Returns the booked amounts, sorted.
    pub async fn booked(&self) -> Vec<i64> {
        self.store.numbers("SELECT cents FROM payouts ORDER BY cents").await
    }

    /// Returns the state of each message, in the order in which they were added.
    pub async fn states(&self) -> Vec<State> {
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

/// Returns the job of a [`Shop`], for a test that has its own store.
pub fn payout(store: &impl TestStore, bank: &Bank, effect: Effect) -> Job<i64, ()> {
    let (store, bank) = (store.clone(), bank.clone());
    Job::new(&Engine::new(store.clone()), "pay out", async move |mut op: Operation, cents: i64| {
        op.effect("pay", effect, async |key| bank.pay(key.hex(), cents.to_string()).await).await?;
        let mut tx = store.begin(op).await?;
        tx.execute_with("INSERT INTO payouts VALUES ($1)", cents).await?;
        Ok(tx.finish(()).await?)
    })
}

/// However slow a test is, this relay waits for its jobs.
pub fn patient(relay: Relay) -> Relay {
    relay.lease(Duration::from_hours(1)).within(Duration::from_mins(10))
}

/// Waits until the condition holds. The limit only ends a test that hangs.
#[expect(clippy::disallowed_methods, reason = "it waits for other tasks, not for a time")]
pub async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_mins(2), waiting).await.unwrap();
}
