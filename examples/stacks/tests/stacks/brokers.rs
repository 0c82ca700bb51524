//! The publishers and consumers, with a real RabbitMQ and with librdkafka's mock of a Kafka cluster.

mod kafka;
mod rabbit;
mod rabbitmq;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use idem::{
    Engine, Job, Operation, Policy, PostgresStore,
    outbox::{Message, Publisher, Relay},
    worker::Worker,
};
use idem_test_support::{Database, Proxy, postgres};
use tokio::time::{sleep, timeout};

const HANGS_AFTER: Duration = Duration::from_mins(10);
const PUBLISHED: &str = "idempotency_key_outbox WHERE published_at IS NOT NULL";
const MESSAGES: i64 = 5000;
/// The ids and payloads of another producer: no id, no JSON, a repeat, and a repeated id with another input.
const FOREIGN: [(Option<&str>, &str); 6] = [
    (None, "3"),
    (Some("a"), "four"),
    (Some("b"), "5"),
    (Some("b"), "5"),
    (Some("b"), "6"),
    (Some("c"), "7"),
];

struct Shop {
    store: PostgresStore,
    engine: Engine,
    job: Job<i64, ()>,
    /// Between the job and the database.
    proxy: Proxy,
    _database: Database,
}

impl Shop {
    async fn new() -> Self {
        let database = postgres().database().await;
        let store = PostgresStore::connect(&database.url()).await.unwrap();
        store.migrate().await.unwrap();
        let parcels = "CREATE TABLE parcels (place serial, number bigint)";
        sqlx09::query(parcels).execute(store.pool()).await.unwrap();
        let proxy = Proxy::to(postgres().addr()).await;
        let rows = PostgresStore::connect(&proxy.url(&database)).await.unwrap();
        let engine = Engine::new(rows.clone());
        let runs = Arc::new(Mutex::new(HashMap::new()));
        let job = Job::new(&engine, "parcel", async move |op: Operation, number: i64| {
            let mut tx = rows.begin(op).await?;
            sqlx09::query("INSERT INTO parcels (number) VALUES ($1)").bind(number).execute(&mut *tx).await?;
            let run = *runs.lock().unwrap().entry(number).and_modify(|run| *run += 1).or_insert(1);
            if number % 1000 == 0 && run <= 2 {
                return Err("every thousandth parcel fails twice".into());
            }
            Ok(tx.finish(()).await?)
        });
        Self { store, engine, job, proxy, _database: database }
    }

    async fn add(&self, messages: impl IntoIterator<Item = Message> + Send) {
        let mut tx = self.store.pool().begin().await.unwrap();
        self.store.outbox().add_all(&mut tx, messages).await.unwrap();
        tx.commit().await.unwrap();
    }

    async fn count(&self, rows: &str) -> i64 {
        let sql = sqlx09::AssertSqlSafe(format!("SELECT count(*) FROM {rows}"));
        sqlx09::query_scalar(sql).fetch_one(self.store.pool()).await.unwrap()
    }

    /// Fails on a stall, and not on a slow machine.
    async fn reach(&self, rows: &str, count: i64) {
        let mut seen = 0;
        while seen < count {
            let more = async {
                loop {
                    sleep(Duration::from_millis(20)).await;
                    let now = self.count(rows).await;
                    if now > seen {
                        return now;
                    }
                }
            };
            let more = timeout(HANGS_AFTER, more).await;
            seen = more.unwrap_or_else(|_| panic!("stalled at {seen} of {count}: {rows}"));
        }
    }

    /// Returns how many were published, and how many became dead letters.
    async fn try_one(&self, publisher: impl Publisher, message: Message) -> (u64, u64) {
        self.add([message]).await;
        let report = Relay::new(self.store.clone(), publisher).pass().await.unwrap();
        sqlx09::query("DELETE FROM idempotency_key_outbox").execute(self.store.pool()).await.unwrap();
        (report.published, report.dead)
    }

    /// Publishes 0, whose job fails twice, then 1, whose key is cancelled, and 2. Returns the id of 1.
    async fn publish_and_cancel(&self, publisher: impl Publisher) -> String {
        let message = |n: i64| Message::json("ordered", &n)?.header("note", "ä")?.ordered_by("key");
        self.add((0..3).map(|n| message(n).unwrap())).await;
        let id = sqlx09::query_scalar("SELECT id::text FROM idempotency_key_outbox WHERE payload = '1'");
        let id: String = id.fetch_one(self.store.pool()).await.unwrap();
        let status = self.engine.cancel(&self.job.id(&id).unwrap(), &Policy::default()).await.unwrap();
        assert_eq!(status, idem::KeyStatus::Cancelled);
        let relay = Relay::new(self.store.clone(), publisher).every(Duration::from_millis(100));
        let worker = Worker::new(&self.store).with(relay).spawn();
        timeout(HANGS_AFTER, self.reach(PUBLISHED, 3)).await.unwrap();
        worker.stop(Duration::from_secs(5)).await;
        id
    }

    async fn parcels(&self) -> Vec<i64> {
        let numbers = sqlx09::query_scalar("SELECT number FROM parcels ORDER BY place");
        numbers.fetch_all(self.store.pool()).await.unwrap()
    }

    /// The broker fails twice while it gets messages. Each must have one effect, in the order of its key.
    async fn ship(&self, publisher: impl Publisher, consume: impl AsyncFn(), mut fail: impl AsyncFnMut()) {
        let message = |n: i64| Message::json("ordered", &n)?.ordered_by(format!("key {}", n % 50));
        self.add((0..MESSAGES).map(|n| message(n).unwrap())).await;
        let relay = Relay::new(self.store.clone(), publisher).every(Duration::from_millis(100));
        let worker = Worker::new(&self.store).with(relay).spawn();
        let consuming = async {
            loop {
                consume().await;
                sleep(Duration::from_millis(200)).await;
            }
        };
        let failing = async {
            for part in [1, 2] {
                self.reach(PUBLISHED, MESSAGES * part / 4).await;
                timeout(HANGS_AFTER, fail()).await.unwrap();
            }
            self.reach(PUBLISHED, MESSAGES).await;
            self.reach("parcels", MESSAGES).await;
        };
        tokio::select! { () = consuming => {}, () = failing => {} }
        worker.stop(Duration::from_secs(5)).await;
        let whole = "parcels p JOIN idempotency_key_outbox m ON m.payload = p.number::text::bytea
            JOIN idempotency_key k ON k.key = m.id::text";
        let early = "(SELECT number < lag(number) OVER (PARTITION BY number % 50 ORDER BY place) AS is_late FROM parcels) p WHERE is_late";
        let counts = [
            self.count("parcels").await,
            self.count(whole).await,
            self.count("(SELECT DISTINCT number FROM parcels) p").await,
        ];
        assert_eq!((counts, self.count(early).await), ([MESSAGES; 3], 0));
    }
}
