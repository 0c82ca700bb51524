//! The stores, jobs and broker that the tests share.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use idem::{
    BoxError, Engine, Job, MemoryStore,
    error::Invalid,
    memory::ManualClock,
    outbox::{MessageId, Outgoing, Publisher, Relay},
    worker::{RunningWorker, Worker},
};
use idem_test_helpers::outbox::MemoryOutbox;
use idem_test_kit::name_of;
use tokio::time::sleep;

pub(crate) const MILLISECOND: Duration = Duration::from_millis(1);
pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const HOUR: Duration = Duration::from_hours(1);

#[derive(Clone, Debug)]
pub(crate) struct Fixture {
    clock: ManualClock,
    pub(crate) keys: MemoryStore,
    pub(crate) outbox: MemoryOutbox,
    pub(crate) engine: Engine,
    started: Arc<Mutex<Vec<(&'static str, u32)>>>,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        let clock = ManualClock::new();
        let keys = MemoryStore::with_clock(clock.clone());
        let outbox = MemoryOutbox::new(keys.clone());
        Self { clock, engine: Engine::new(keys.clone()), keys, outbox, started: Arc::default() }
    }

    /// Returns a job that notes its start, and succeeds after `duration`.
    pub(crate) fn job(&self, name: &'static str, duration: Duration) -> Job<u32, ()> {
        let started = Arc::clone(&self.started);
        Job::new(&self.engine, name, async move |_, number: u32| {
            started.lock().unwrap().push((name, number));
            sleep(duration).await;
            Ok(())
        })
    }

    /// Returns the name and the input of each run, in the order of their starts.
    pub(crate) fn started(&self) -> Vec<(&'static str, u32)> {
        self.started.lock().unwrap().clone()
    }

    pub(crate) fn queue(&self, job: &Job<u32, ()>, count: u32) -> Vec<MessageId> {
        (0..count)
            .map(|number| self.outbox.add(name_of(job).message(number, number).unwrap()).unwrap())
            .collect()
    }

    pub(crate) fn relay(&self) -> Relay {
        Relay::without_publisher(self.outbox.clone())
    }

    pub(crate) fn spawn(&self, relay: Relay) -> RunningWorker {
        Worker::new(&self.keys).with(relay).spawn()
    }

    /// Ages records and messages, and fires no timer.
    pub(crate) fn age(&self, by: Duration) {
        self.clock.advance(by);
        self.outbox.elapse(by);
    }
}

/// Fails the payload `unreachable`, refuses the payload `invalid` for good, and takes all others.
#[derive(Clone, Debug, Default)]
pub(crate) struct Broker {
    pub(crate) takes_invalid: bool,
    published: Arc<Mutex<Vec<Outgoing>>>,
}

impl Broker {
    /// Returns how many messages of this topic were published.
    pub(crate) fn count(&self, topic: &str) -> usize {
        self.published.lock().unwrap().iter().filter(|it| it.topic() == topic).count()
    }
}

#[async_trait]
impl Publisher for Broker {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        if message.payload() == "unreachable" {
            return Err("connection refused".into());
        }
        if message.payload() == "invalid" && !self.takes_invalid {
            return Err(Invalid::new("message", "valid").into());
        }
        self.published.lock().unwrap().push(message.clone());
        Ok(())
    }
}
