//! A service with payouts, and the backlogs that can lie before them.

use std::time::Duration;

use idem::{
    Engine, Job, PostgresStore,
    outbox::{Message, Relay},
    postgres::Settings,
    worker::Worker,
};
use idem_test_kit::Bank;
use idem_test_kit::name_of;
use idem_test_support::{Database, postgres};
use sqlx::{AssertSqlSafe, PgPool};

use crate::shop::{KEYED, patient, payout, until};

const ORDERED_PAYOUTS: i64 = 60;
const ORDER_KEYS: i64 = 6;

#[derive(Clone, Copy, Debug)]
pub(super) enum Backlog {
    /// Their topic is `down`.
    Events,
    /// Jobs that no relay has.
    MissingJob,
    /// Jobs that the relay can run, all due at one instant.
    Renewals,
    /// Jobs of one order key behind a dead letter, after three times as many finished ones with a key each.
    DeadLetter,
    /// Jobs on 20,000 order keys or fewer, whose first job waits for its next try.
    FailingJobs,
}

pub(super) struct Site {
    pub(super) store: PostgresStore,
    pub(super) payout: Job<i64, ()>,
    renewal: Job<(), ()>,
    bank: Bank,
    direct: PgPool,
    pub(super) database: Database,
}

impl Site {
    pub(super) async fn open(settings: Settings) -> Self {
        let database = postgres().database().await;
        let store = PostgresStore::with(database.pool(8).await, settings).await.unwrap();
        store.migrate().await.unwrap();
        let bank = Bank::default();
        let site = Self {
            payout: payout(&store, &bank, KEYED),
            renewal: Job::new(&Engine::new(store.clone()), "renew", async |_, ()| Ok(())),
            direct: database.pool(2).await,
            store,
            bank,
            database,
        };
        site.sql("CREATE TABLE payouts (cents bigint, place bigserial)").await;
        site.sql("ALTER TABLE idempotency_key_outbox SET (autovacuum_enabled = false)").await;
        site
    }

    pub(super) async fn sql(&self, sql: impl Into<String>) {
        sqlx::raw_sql(AssertSqlSafe(sql.into())).execute(&self.direct).await.unwrap();
    }

    pub(super) async fn count(&self, sql: impl Into<String>) -> i64 {
        sqlx::query_scalar(AssertSqlSafe(sql.into())).fetch_one(&self.direct).await.unwrap()
    }

    pub(super) fn relay(&self) -> Relay {
        self.relay_on(self.store.clone())
    }

    pub(super) fn relay_on(&self, store: PostgresStore) -> Relay {
        patient(Relay::without_publisher(store).job(&self.payout).job(&self.renewal))
    }

    pub(super) async fn emit(&self, message: Message) {
        let mut tx = self.direct.begin().await.unwrap();
        self.store.outbox().add(&mut tx, message).await.unwrap();
        tx.commit().await.unwrap();
    }

    /// Adds so many messages to an outbox in which none waits. They have been due for an hour or longer. The
    /// table gets no statistics.
    pub(super) async fn fill(&self, backlog: Backlog, messages: i64) {
        let engine = Engine::new(self.store.clone());
        let missing = Job::<(), ()>::new(&engine, "missing", async |_, ()| Ok(()));
        // The copies of one job have the same key, so all but one are replays.
        let original = match backlog {
            Backlog::Events => Message::new("down", "text/plain", "x".repeat(500)).unwrap(),
            Backlog::MissingJob => name_of(&missing).message("one", ()).unwrap(),
            Backlog::Renewals | Backlog::DeadLetter | Backlog::FailingJobs => {
                name_of(&self.renewal).message("one", ()).unwrap()
            }
        };
        self.emit(original).await;
        let spread = "now() - interval '2 hours' + n * interval '100 microseconds'";
        let keys = (messages / 4).min(20_000);
        let (order_key, due_at) = match backlog {
            Backlog::Events | Backlog::MissingJob => ("NULL".to_owned(), spread.to_owned()),
            Backlog::Renewals => ("NULL".to_owned(), "now() - interval '1 hour'".to_owned()),
            Backlog::DeadLetter => {
                ("CASE WHEN n > 0 THEN 'held' ELSE n::text END".to_owned(), spread.to_owned())
            }
            Backlog::FailingJobs => (
                format!("(n % {keys})::text"),
                format!("CASE WHEN n <= {keys} THEN now() + interval '1 day' ELSE {spread} END"),
            ),
        };
        let has_letter = matches!(backlog, Backlog::DeadLetter);
        let first = if has_letter { 1 - 3 * messages } else { 1 };
        self.sql(format!(
            "WITH original AS (DELETE FROM idempotency_key_outbox WHERE published_at IS NULL RETURNING *)
             INSERT INTO idempotency_key_outbox (id, seq, topic, order_key, content_type, headers, payload,
               created_at, due_at, dead_at, published_at, expires_at)
             SELECT lpad(to_hex(n + 1e9::bigint), 32, '0')::uuid, n, topic, {order_key}, content_type, headers, payload,
               now() - interval '2 hours', {due_at}, CASE WHEN {has_letter} AND n = 1 THEN now() END,
               CASE WHEN n <= 0 THEN now() END, CASE WHEN n <= 0 THEN now() + interval '1 day' END
             FROM original, generate_series({first}, {messages}) n"
        ))
        .await;
    }

    pub(super) async fn queue_payout(&self, number: i64) {
        self.emit(name_of(&self.payout).message(number.to_string(), number).unwrap()).await;
    }

    pub(super) async fn queue_payouts(&self, count: i64) {
        for number in 0..count {
            self.queue_payout(number).await;
        }
    }

    /// Adds payouts with order keys, and spreads their due times over those of the backlog.
    pub(super) async fn scatter_ordered_payouts(&self) {
        for number in 0..ORDERED_PAYOUTS {
            let message = name_of(&self.payout).message(number.to_string(), number).unwrap();
            self.emit(message.ordered_by(format!("seller {}", number % ORDER_KEYS)).unwrap()).await;
        }
        self.sql(format!(
            "UPDATE idempotency_key_outbox m SET due_at = first + (last - first) * place / {ORDERED_PAYOUTS}
             FROM (SELECT min(due_at), max(due_at) FROM idempotency_key_outbox WHERE order_key = 'held') t (first, last),
               (SELECT id, row_number() OVER (ORDER BY seq) FROM idempotency_key_outbox
                WHERE order_key LIKE 'seller %') p (id, place)
             WHERE m.id = p.id"
        ))
        .await;
    }

    /// Runs a relay on each store, until the scattered payouts are booked, and checks their order.
    pub(super) async fn run_ordered_payouts(&self, stores: [PostgresStore; 2]) {
        let relays = stores.map(|store| self.relay_on(store).every(Duration::from_millis(100)));
        let workers = relays.map(|relay| Worker::new(&self.store).with(relay).spawn());
        until(async || self.count("SELECT count(*) FROM payouts").await >= ORDERED_PAYOUTS).await;
        for worker in workers {
            worker.stop(Duration::from_mins(1)).await;
        }
        self.assert_paid_once(ORDERED_PAYOUTS).await;
        let overtaken = format!(
            "SELECT count(*) FROM payouts a JOIN payouts b ON b.cents = a.cents + {ORDER_KEYS} AND b.place < a.place"
        );
        assert_eq!(self.count(overtaken).await, 0);
    }

    pub(super) async fn booked(&self) -> Vec<i64> {
        sqlx::query_scalar("SELECT cents FROM payouts ORDER BY cents").fetch_all(&self.direct).await.unwrap()
    }

    pub(super) async fn assert_paid_once(&self, payouts: i64) {
        assert_eq!(self.booked().await, (0..payouts).collect::<Vec<_>>());
        assert_eq!(i64::try_from(self.bank.books().paid.len()), Ok(payouts));
    }
}
