//! Relays that fail, stop, race and meet late commits. All messages still arrive.

mod backlog;
mod failing;
mod fences;
mod held;
mod order;
mod races;
mod starving;
mod vacuumed;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use idem_core::{
    BoxError,
    outbox::{Message, MessageId, Outgoing, Publisher, Relay, RelayReport},
};
use tokio::{sync::Semaphore, task::JoinHandle};

use crate::rig::Rig;

/// After an hour every lease is over, and every message that waits for its next try is due.
const HOUR: Duration = Duration::from_hours(1);

/// Calls that several tests of the outbox use.
impl Rig {
    fn relay(&self, broker: &Broker) -> Relay {
        Relay::new(self.store.clone(), broker.clone())
    }

    async fn add(&self, messages: Vec<Message>) -> Vec<MessageId> {
        let mut tx = self.begin().await;
        let ids = self.store.outbox().add_all(&mut tx, messages).await.unwrap();
        tx.commit().await.unwrap();
        ids
    }

    async fn published(&self) -> i64 {
        self.count("SELECT count(*) FROM idempotency_key_outbox WHERE published_at IS NOT NULL").await
    }
}

type Verdict = dyn Fn(&Outgoing) -> Result<(), BoxError> + Send + Sync;

/// A broker that stores the messages in the order in which it acknowledged them.
#[derive(Clone)]
struct Broker {
    log: Arc<Mutex<Vec<Outgoing>>>,
    verdict: Arc<Verdict>,
    /// Counts the messages that came in, and those that may be acknowledged.
    arrived: Arc<Semaphore>,
    gate: Arc<Semaphore>,
}

impl Broker {
    fn new() -> Self {
        Self::that(|_| Ok(()))
    }

    fn that(verdict: impl Fn(&Outgoing) -> Result<(), BoxError> + Send + Sync + 'static) -> Self {
        Self {
            log: Arc::default(),
            verdict: Arc::new(verdict),
            arrived: Arc::new(Semaphore::new(0)),
            gate: Arc::new(Semaphore::new(Semaphore::MAX_PERMITS)),
        }
    }

    /// A broker that acknowledges nothing until `open` is called.
    fn closed() -> Self {
        Self::new().shut()
    }

    /// Closes this broker again.
    fn shut(self) -> Self {
        Self { gate: Arc::new(Semaphore::new(0)), ..self }
    }

    fn open(&self) {
        self.gate.add_permits(1_000_000);
    }

    /// Waits until a message has come in.
    async fn arrived(&self) {
        self.arrived.acquire().await.unwrap().forget();
    }

    /// The ids of the acknowledged messages.
    fn ids(&self) -> Vec<MessageId> {
        self.log().iter().map(Outgoing::id).collect()
    }

    fn log(&self) -> Vec<Outgoing> {
        self.log.lock().unwrap().clone()
    }

    /// How often each message was acknowledged.
    fn counts(&self) -> BTreeMap<MessageId, usize> {
        let mut counts = BTreeMap::new();
        for id in self.ids() {
            *counts.entry(id).or_default() += 1;
        }
        counts
    }
}

#[async_trait]
impl Publisher for Broker {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        self.arrived.add_permits(1);
        self.gate.acquire().await?.forget();
        (self.verdict)(message)?;
        self.log.lock().unwrap().push(message.clone());
        Ok(())
    }
}

impl fmt::Debug for Broker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Broker")
    }
}

/// Starts a pass, and returns when it is publishing.
async fn publishing(relay: Relay, broker: &Broker) -> JoinHandle<RelayReport> {
    let pass = tokio::spawn(async move { relay.pass().await.unwrap() });
    broker.arrived().await;
    pass
}

fn message(text: &str) -> Message {
    Message::new("test", "text/plain", text.to_owned()).unwrap()
}

fn ordered(key: &str, text: &str) -> Message {
    message(text).ordered_by(key).unwrap()
}

fn text(message: &Outgoing) -> String {
    String::from_utf8(message.payload().to_vec()).unwrap()
}
