//! One topic whose messages go to many receivers.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use idem::{
    BoxError,
    conformance::{PostgresHarness, SqliteHarness},
    outbox::{Message, Outgoing, Publisher, Relay},
    worker::Worker,
};
use idem_test_support::rounds;
use tokio::{sync::mpsc, time::Instant};

/// Counts the refusals of the dead receiver, and tells that count with each message for a sound one.
#[derive(Debug)]
struct Webhooks(Arc<Mutex<usize>>, mpsc::UnboundedSender<usize>);

#[async_trait]
impl Publisher for Webhooks {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        let mut refusals = self.0.lock().unwrap();
        if message.payload() == "dead" {
            *refusals += 1;
            return Err("connection refused".into());
        }
        Ok(self.1.send(*refusals)?)
    }
}

/// One pass is enough, so no pause has to end. But on a slow machine the topic's pauses of five seconds do end,
/// and a pass gives up at the tenth failed retry. Only a pass that was long enough for that is repeated.
async fn published_in_one_pass(relay: &Relay) -> u64 {
    const NINE_PAUSES: Duration = Duration::from_secs(45);
    for _ in 0..20 {
        let began = Instant::now();
        let published = relay.pass().await.unwrap().published;
        if published > 0 || began.elapsed() < NINE_PAUSES {
            return published;
        }
    }
    0
}

macro_rules! a_sound_receiver_does_not_wait {
    ($name:ident, $kind:ident, $harness:expr) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            let (harness, dead) = ($harness.await.unwrap(), rounds(2000, 10_000));
            let store = harness.$kind();
            let add = async |to: &'static str, count| {
                let mut tx = store.pool().begin().await.unwrap();
                store
                    .outbox()
                    .add_all(&mut tx, vec![Message::new("webhooks", "text/plain", to).unwrap(); count])
                    .await
                    .unwrap();
                tx.commit().await.unwrap();
                Instant::now()
            };
            add("dead", dead).await;
            let mut added = add("sound", 1).await;
            let ((tell, mut told), refusals) = (mpsc::unbounded_channel(), Arc::default());
            let relay = Relay::new(store.clone(), Webhooks(Arc::clone(&refusals), tell));
            assert_eq!(published_in_one_pass(&relay).await, 1);
            let worker = Worker::new(&store).with(relay).spawn();
            for _ in 0..rounds(3, 30) {
                let before = told.recv().await.unwrap();
                println!("{}: after {:.1?} and {before} refusals in all", stringify!($kind), added.elapsed());
                added = add("sound", 1).await;
            }
            worker.stop(Duration::from_mins(1)).await;
        }
    };
}

a_sound_receiver_does_not_wait!(
    on_postgres,
    postgres,
    PostgresHarness::connect(&idem_test_support::postgres().url())
);
a_sound_receiver_does_not_wait!(on_sqlite, sqlite, SqliteHarness::new());
