//! A shop that must have exactly one order for each operation that was answered.

use std::sync::Mutex;

use idem_conformance::transactions::Twist;
use idem_core::{
    BoxError, Engine, Error, KeyId, Operation, Policy, StoredResponse,
    engine::{Answer, Ending, RunError},
    error::ErrorKind,
};
use idem_postgres::{OperationTx, PostgresStore, Settings};
use idem_test_support::{Fault, Planned, Proxy, contains, postgres};
use sqlx::{Executor as _, PgConnection, Row as _};

use crate::rig::{LEASE, Rig, id, patient, pool_to, print};

pub(crate) type Result<T = ()> = std::result::Result<T, BoxError>;
pub(crate) type Ran = std::result::Result<Answer, RunError<BoxError>>;

pub(crate) struct Shop {
    pub(crate) rig: Rig,
    pub(crate) proxy: Proxy,
    /// Connects through the proxy.
    pub(crate) store: PostgresStore,
    pub(crate) engine: Engine,
    pub(crate) twist: Mutex<Option<Twist>>,
}

impl Shop {
    pub(crate) async fn new() -> Self {
        Self::with(8, patient()).await
    }

    pub(crate) async fn with(connections: u32, settings: Settings) -> Self {
        let rig = Rig::new().await;
        rig.sql("CREATE TABLE orders (id bigserial PRIMARY KEY, item text NOT NULL)").await;
        let proxy = Proxy::to(postgres().addr()).await;
        let store = PostgresStore::with(pool_to(proxy.options(&rig.database), connections), settings)
            .await
            .expect("a store");
        let engine = Engine::new(store.clone());
        Self { rig, proxy, store, engine, twist: Mutex::default() }
    }

    /// Runs work with the same key each time, through the proxy.
    pub(crate) async fn run<F, Fut, R>(&self, work: F) -> Ran
    where
        F: FnOnce(PostgresStore, Operation) -> Fut + Send + 'static,
        Fut: Future<Output = Result<R>> + Send + 'static,
        R: Into<Ending> + Send + 'static,
    {
        let store = self.store.clone();
        self.engine.run(key(), print(1), &policy(), |op| work(store, op)).await
    }

    /// Inserts an order in a transaction.
    pub(crate) async fn order(&self) -> Ran {
        self.run(async move |store, op| order(store.begin(op).await?).await).await
    }

    /// The same in another process, without the proxy.
    pub(crate) async fn order_elsewhere(&self) -> Ran {
        let store = self.rig.store.clone();
        let work = async move |op| order(store.begin(op).await?).await;
        Engine::new(self.rig.store.clone()).run(key(), print(1), &policy(), work).await
    }

    pub(crate) async fn orders(&self) -> i64 {
        self.rig.direct.fetch_one("SELECT count(*) FROM orders").await.expect("a number").get(0)
    }

    /// Applies the fault to the next statement that contains this text.
    pub(crate) fn strike(&self, text: &str, fault: Fault) -> Planned {
        self.proxy.next(contains(text), fault)
    }

    /// Applies the fault to the next commit.
    pub(crate) fn strike_commit(&self, fault: Fault) -> Planned {
        self.proxy.next(|sql| sql.trim() == "COMMIT", fault)
    }
}

pub(crate) fn key() -> KeyId {
    id("order-1")
}

pub(crate) fn policy() -> Policy {
    Policy::default().lease(LEASE)
}

/// Inserts the order, and ends the operation with its number.
pub(crate) async fn order(mut tx: OperationTx) -> Result<idem_core::engine::Completed> {
    let number = insert(&mut tx).await?;
    Ok(tx.complete(StoredResponse::json(201, &number)?).await?)
}

/// Stands for application code that takes a connection.
pub(crate) async fn insert(connection: &mut PgConnection) -> Result<i64> {
    let insert = sqlx::query_scalar("INSERT INTO orders (item) VALUES ('book') RETURNING id");
    Ok(insert.persistent(false).fetch_one(connection).await?)
}

pub(crate) fn executed(ran: &Ran) -> bool {
    matches!(ran, Ok(Answer::Executed(_)))
}

pub(crate) fn replayed(ran: &Ran) -> bool {
    matches!(ran, Ok(Answer::Replayed(_)))
}

/// The kind of the error that the work got, if it returned one.
pub(crate) fn told(ran: &Ran) -> Option<ErrorKind> {
    match ran {
        Err(RunError::Work(error)) => error.downcast_ref::<Error>().map(Error::kind),
        Ok(_) | Err(RunError::Engine(_) | RunError::Panicked) => None,
    }
}
