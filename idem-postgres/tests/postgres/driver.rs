//! Transactions of another driver, with the adapter for tokio-postgres.

mod harness;

use std::{assert_matches, error::Error, iter::successors};

use idem_conformance::{Harness as _, async_trait};
use idem_core::{
    BoxError, Effect, Engine, Fault, KeyId, Operation, Policy, Scope, StoredResponse,
    engine::{Answer, RunError},
    error::{ErrorKind, StoreErrorKind},
    outbox::{MemoryPublisher, Message, Relay},
};
use idem_postgres::{
    PostgresStore,
    driver::{DriverError, TokioPostgres, Transaction},
};
use idem_test_support::Postgres;
use tokio_postgres::Client;

use crate::{
    rig::{Rig, answer, id, kind, print},
    transactions::shop::{Ran, executed, told},
};
use harness::{Driver, column, connect};

type Shop = harness::Shop<Url>;

/// Opens a connection for each transaction.
#[derive(Clone)]
pub(crate) struct Url(pub(crate) String);

impl Url {
    /// Begins a transaction, and runs these statements in it.
    pub(crate) async fn with(&self, sql: &str) -> Result<TokioPostgres<Client>, BoxError> {
        let mut tx = TokioPostgres::begin(connect(&self.0), |it| it).await?;
        tx.client().batch_execute(sql).await?;
        Ok(tx)
    }
}

#[async_trait]
impl Driver for Url {
    type Transaction = TokioPostgres<Client>;

    async fn open(url: &str) -> Self {
        Self(url.to_owned())
    }

    async fn begin(&self) -> Result<Self::Transaction, BoxError> {
        TokioPostgres::begin(connect(&self.0), |it| it).await
    }
}

mod suite {
    idem_conformance::transactions!(crate::driver::Shop);
}

pub(crate) const ORDER: &str = "INSERT INTO orders VALUES ('book')";

/// Runs statements before the fence and after it, and ignores an error of the latter.
pub(crate) async fn order(
    store: &PostgresStore,
    url: &Url,
    before: &'static str,
    after: &'static str,
) -> Ran {
    let (engine, store, url) = (Engine::new(store.clone()), store.clone(), url.clone());
    let work = move |op: Operation| async move {
        let mut tx = store.begin_with(url.with(before), op).await?;
        drop(tx.client().batch_execute(after).await);
        tx.complete(answer()).await.map_err(BoxError::from)
    };
    let policy = Policy::default().settle_within(std::time::Duration::from_secs(4));
    engine.run(id("k"), print(1), &policy, work).await
}

fn assert_refused(ran: &Ran, kind: ErrorKind, reason: &str) {
    let Err(RunError::Work(error)) = ran else { panic!("{reason}: {ran:?}") };
    let mut causes = successors(Some(&**error as &dyn Error), |&error| error.source());
    assert!(causes.any(|cause| cause.to_string().contains(reason)), "{reason}: {error:?}");
    assert_eq!(told(ran), Some(kind), "{reason}");
}

#[tokio::test]
async fn an_unfit_transaction_commits_nothing_and_says_why() {
    use ErrorKind::{Invalid, RolledBack};

    let shop = Shop::start().await;
    column(&shop.database, "ALTER TABLE orders ADD UNIQUE (item) DEFERRABLE INITIALLY DEFERRED").await;
    let table = [
        ("ROLLBACK; BEGIN ISOLATION LEVEL SERIALIZABLE", ORDER, Invalid, "READ COMMITTED"),
        ("ROLLBACK; BEGIN ISOLATION LEVEL REPEATABLE READ", ORDER, Invalid, "READ COMMITTED"),
        ("SET TRANSACTION READ ONLY", ORDER, RolledBack, "read-only"),
        ("SELECT 1 / 0", ORDER, RolledBack, "began no transaction"),
        (ORDER, "COMMIT", Invalid, "other code"),
        (ORDER, "ROLLBACK", Invalid, "other code"),
        (ORDER, "ROLLBACK; BEGIN", Invalid, "other code"),
        (ORDER, "SELECT 1 / 0", RolledBack, "25P02"),
        (ORDER, ORDER, RolledBack, "23505"),
    ];
    for (before, after, kind, reason) in table {
        assert_refused(&order(&shop.store, &shop.driver, before, after).await, kind, reason);
        assert!(column(&shop.database, "TABLE orders").await.is_empty(), "{reason}");
    }
    assert!(executed(&order(&shop.store, &shop.driver, "", ORDER).await));
}

#[tokio::test]
async fn no_refusal_hides_a_charge() {
    for is_open in [false, true] {
        let shop = Shop::start().await;
        let (store, url) = (shop.store.clone(), shop.driver.clone());
        let work = move |mut op: Operation| async move {
            let call = async |_| if is_open { Err(Fault::unknown("timed out")) } else { Ok(()) };
            drop(op.effect("charge", Effect::keyed(std::time::Duration::from_hours(6)), call).await);
            let (tx, refusal) =
                (store.begin_with(url.with(ORDER), op).await?, StoredResponse::new(409, "no")?);
            if is_open {
                drop(tx.complete(refusal.clone()).await?);
            }
            Ok::<_, BoxError>(refusal)
        };
        let ran = Engine::new(shop.store.clone()).run(id("k"), print(1), &Policy::default(), work).await;
        assert!(ran.is_err(), "{ran:?}");
        assert_eq!(column(&shop.database, "SELECT status FROM idempotency_key").await, ["in_progress"]);
        assert_eq!(column(&shop.database, "TABLE orders").await, [""; 0]);
    }
}

#[tokio::test]
async fn a_transaction_elsewhere_is_refused() {
    let (shop, other) = (Shop::start().await, Shop::start().await);
    assert_refused(
        &order(&shop.store, &other.driver, ORDER, "").await,
        ErrorKind::Invalid,
        other.database.name(),
    );
    assert_eq!(kind(shop.store.transaction_with(other.driver.with(ORDER)).await), StoreErrorKind::Invalid);
    assert_eq!(column(&other.database, "TABLE orders").await, [""; 0]);

    let server = Postgres::builder().start().await;
    let database = server.database().await;
    column(&database, &format!("CREATE DATABASE {}", shop.database.name())).await;
    let twin = Url(database.url().replace(database.name(), shop.database.name()));
    assert_refused(&order(&shop.store, &twin, "", "").await, ErrorKind::RolledBack, "another server");
}

#[tokio::test]
async fn writes_that_others_left_on_the_connection_are_not_committed() {
    let shop = Shop::start().await;
    let mut client = connect(&shop.driver.0).await.unwrap();
    client.batch_execute(&format!("BEGIN; {ORDER}")).await.unwrap();
    let begun = TokioPostgres::begin(std::future::ready(Ok::<_, BoxError>(&mut client)), |it| it).await;
    assert!(begun.unwrap_err().to_string().contains("left a transaction open"));
    assert!(client.query("TABLE orders", &[]).await.unwrap().is_empty());
}

/// Reports a commit that it has not made.
struct Forgetful(TokioPostgres<Client>);

impl Transaction for Forgetful {
    async fn fetch(&mut self, sql: &str, values: &[Option<String>]) -> Result<Option<String>, DriverError> {
        self.0.fetch(sql, values).await
    }

    async fn commit(self) -> Result<(), DriverError> {
        self.rollback().await
    }

    async fn rollback(self) -> Result<(), DriverError> {
        self.0.rollback().await
    }
}

#[tokio::test]
async fn only_the_server_says_that_a_transaction_is_committed() {
    let shop = Shop::start().await;
    let tx = shop.store.transaction_with(async { shop.driver.with(ORDER).await.map(Forgetful) }).await;
    assert_eq!(kind(tx.unwrap().commit().await), StoreErrorKind::Unavailable);
}

const TEXTS: [&str; 7] = ["NULL", "a\"b", "\\", "{x,y}", "'$1;--", " é🦀 ", "\\x00"];

#[tokio::test]
async fn events_and_messages_are_the_same_as_through_sqlx() {
    let rig = Rig::new().await;
    let url = Url(rig.database.url());
    let bytes: Vec<u8> = (0..=255).collect();
    let messages =
        TEXTS.map(|text| Message::new(text.trim(), text, bytes.clone()).unwrap().ordered_by("NULL").unwrap());
    for commits in [false, true] {
        let mut tx = rig.store.transaction_with(url.begin()).await.unwrap();
        assert_eq!(tx.once_each("\"", &TEXTS).await.unwrap(), [true; 7]);
        assert!(!tx.once("\"", "NULL").await.unwrap());
        assert_eq!(tx.once_each("none", &[]).await.unwrap(), [false; 0]);
        assert_eq!(tx.emit_all([]).await.unwrap(), []);
        tx.emit_all(messages.clone()).await.unwrap();
        if commits {
            tx.commit().await.unwrap();
        }
    }
    let mut tx = rig.begin().await;
    assert_eq!(rig.store.inbox().once_each(&mut tx, "\"", &TEXTS).await.unwrap(), [false; 7]);
    rig.store.outbox().add_all(&mut tx, messages).await.unwrap();
    tx.commit().await.unwrap();
    let pairs = "SELECT count(*) FROM idempotency_key_outbox GROUP BY topic, content_type, order_key, headers, payload";
    assert_eq!(column(&rig.database, pairs).await, ["2"; 7]);
    let (publisher, _received) = MemoryPublisher::bounded(100);
    assert_eq!(Relay::new(rig.store.clone(), publisher).pass().await.unwrap().published, 14);
}

#[tokio::test]
async fn a_long_journal_and_a_binary_answer_come_back() {
    let shop = Shop::start().await;
    let key = KeyId::new(Scope::new(TEXTS.concat()).unwrap(), "'$1\\".parse().unwrap());
    let stored = StoredResponse::new(200, (0..=255).collect::<Vec<u8>>()).unwrap().header("etag", "\"1\"");
    let mut last = None;
    for run in 0..3 {
        let (store, url, stored) = (shop.store.clone(), shop.driver.clone(), stored.clone());
        let work = move |mut op: Operation| async move {
            for step in 0..40 {
                let work = async |_: &mut _| Ok("x".repeat(30_000));
                let result = store.step_with(url.with(ORDER), &mut op, format!("step-{step}"), work).await?;
                assert_eq!(result.len(), 30_000);
            }
            if run == 0 {
                return Err(BoxError::from("planned"));
            }
            let op = store.begin_with(url.with(ORDER), op).await?.rollback().await;
            Ok(store.begin_with(url.begin(), op).await?.complete(stored).await?)
        };
        last =
            Some(Engine::new(shop.store.clone()).run(key.clone(), print(1), &Policy::default(), work).await);
    }
    assert_matches!(&last, Some(Ok(Answer::Replayed(answer))) if *answer == stored);
    assert_eq!(column(&shop.database, "TABLE orders").await.len(), 40);
    assert_ne!(column(&shop.database, "TABLE idempotency_key_part").await, [""; 0]);
}
