//! Runs `transactions!` on any adapter. `examples/stacks` includes this file too.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use idem_conformance::{
    Harness, async_trait,
    transactions::{Play, Transactions, Twist, Written},
};
use idem_core::{
    BoxError, Error, Operation,
    admin::Admin,
    engine::Completed,
    error::{StoreError, StoreErrorKind},
};
use idem_postgres::{PostgresStore, driver::Transaction};
use idem_test_support::{Database, Fault, Proxy, elapse, emit, postgres, postgres_twist};
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

const INSERT: &str = "INSERT INTO orders (item) VALUES ('book')";

/// The pool of a driver.
#[async_trait]
pub(crate) trait Driver: Send + Sync + 'static {
    type Transaction: Transaction;

    async fn open(url: &str) -> Self;

    async fn begin(&self) -> Result<Self::Transaction, BoxError>;
}

pub(crate) struct Shop<D> {
    /// Connects through the proxy. The store does not.
    pub(crate) driver: D,
    pub(crate) proxy: Proxy,
    pub(crate) store: PostgresStore,
    pub(crate) database: Database,
    twist: Mutex<Option<Twist>>,
}

pub(crate) async fn connect(url: &str) -> Result<Client, tokio_postgres::Error> {
    let (client, connection) = tokio_postgres::connect(plain(url), NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// Other drivers do not know the options of sqlx.
pub(crate) fn plain(url: &str) -> &str {
    url.split_once('?').map_or(url, |(plain, _)| plain)
}

/// Returns the first column, as another connection sees it.
pub(crate) async fn column(database: &Database, sql: &str) -> Vec<String> {
    let answers = connect(&database.url()).await.unwrap().simple_query(sql).await.unwrap();
    let first = |it| if let SimpleQueryMessage::Row(row) = it { row.get(0).map(Into::into) } else { None };
    answers.into_iter().filter_map(first).collect()
}

#[async_trait]
impl<D: Driver> Harness for Shop<D> {
    async fn start() -> Self {
        let (database, proxy) = (postgres().database().await, Proxy::to(postgres().addr()).await);
        let store = PostgresStore::connect(&database.url()).await.unwrap();
        store.migrate().await.unwrap();
        column(&database, "CREATE TABLE orders (item text NOT NULL)").await;
        Self {
            driver: D::open(plain(&proxy.url(&database))).await,
            proxy,
            store,
            database,
            twist: Mutex::default(),
        }
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.store.clone())
    }

    async fn second(&self) -> Arc<dyn Admin> {
        Arc::new(PostgresStore::connect(&self.database.url()).await.unwrap())
    }

    async fn elapse(&self, by: Duration) {
        elapse(self.store.pool(), "idempotency_key", by).await;
    }
}

impl<D: Driver> Shop<D> {
    /// Inserts the row, and plays the next twist. Errors are left for the store to notice.
    async fn insert_row(&self, tx: &mut D::Transaction) -> Option<Twist> {
        let twist = self.twist.lock().unwrap().take();
        for sql in [INSERT, postgres_twist!(twist)] {
            drop(tx.fetch(sql, &[]).await);
        }
        twist
    }
}

#[async_trait]
impl<D: Driver> Transactions for Shop<D> {
    async fn tx(&self, operation: Operation, play: Play) -> Result<Completed, Error> {
        let mut tx = self.store.begin_with(self.driver.begin(), operation).await?;
        play.meanwhile.await;
        let twist = self.insert_row(&mut tx).await;
        emit!(tx, play, twist);
        if twist == Some(Twist::WorkRollsBack) {
            drop(tx.rollback().await);
            return Err(StoreError::new(StoreErrorKind::Unavailable, "tx").into());
        }
        if play.gives_up {
            return Err(StoreError::new(StoreErrorKind::Unavailable, "tx").into());
        }
        tx.complete(Play::answer()).await
    }

    async fn step(&self, operation: &mut Operation, name: &'static str, play: Play) -> Result<u64, Error> {
        let step = self.store.step_with(self.driver.begin(), operation, name, async |tx| {
            play.meanwhile.await;
            let rows = tx.fetch("SELECT (count(*) + 1)::text AS value FROM orders", &[]).await?;
            let twist = self.insert_row(tx).await;
            emit!(tx, play, twist);
            let gives_up = play.gives_up || twist == Some(Twist::WorkRollsBack);
            if gives_up { Err("given up".into()) } else { Ok(rows.unwrap().parse()?) }
        });
        step.await
    }

    async fn written(&self) -> Written {
        Written {
            rows: column(&self.database, "SELECT item FROM orders").await.len() as u64,
            messages: column(&self.database, "SELECT id FROM idempotency_key_outbox ORDER BY seq").await,
        }
    }

    async fn lose_commit(&self, happens: bool) {
        drop(self.proxy.next(commit_of_order(), if happens { Fault::LoseReply } else { Fault::LoseRequest }));
    }

    async fn twist(&self, twist: Twist) -> bool {
        *self.twist.lock().unwrap() = Some(twist);
        true
    }

    fn limits_stalls(&self) -> bool {
        true
    }
}

pub(crate) fn commit_of_order() -> impl Fn(&str) -> bool + Send + Sync {
    let has_ordered = AtomicBool::new(false);
    move |sql| has_ordered.fetch_or(sql.contains("orders"), SeqCst) && sql == "COMMIT"
}
