//! Each adapter passes the suite for transactions, on a pool.

use std::{sync::Arc, time::Duration};

use diesel_async::pooled_connection::AsyncDieselConnectionManager;
use idem::{
    BoxError, PostgresStore,
    error::StoreErrorKind,
    postgres::driver::{DriverError, TokioPostgres, Transaction},
};
use idem_conformance::{Harness as _, async_trait};
use idem_test_support::Proxy;
use stacks::drivers::{diesel::Diesel, sea_orm::SeaOrm, sqlx08::Sqlx08};

use crate::harness::{Driver, Shop, column};

async fn consume<D: Driver>() {
    let (shop, other) = (Shop::<D>::start().await, Shop::<D>::start().await);
    let begin = async || shop.store.transaction_with(shop.driver.begin()).await.unwrap();
    assert!(begin().await.once("shop", "event").await.unwrap());
    for is_first in [true, false] {
        let mut tx = begin().await;
        assert_eq!(tx.once("shop", "event").await.unwrap(), is_first);
        tx.commit().await.unwrap();
    }
    column(&shop.database, "ALTER TABLE orders ADD UNIQUE (item) DEFERRABLE INITIALLY DEFERRED").await;
    let failing = [
        ("INSERT INTO orders VALUES (NULL)", StoreErrorKind::Unavailable),
        ("INSERT INTO orders VALUES ('twice'), ('twice')", StoreErrorKind::Invalid),
    ];
    for (sql, kind) in failing {
        let mut tx = begin().await;
        drop(tx.fetch(sql, &[]).await);
        assert_eq!(tx.commit().await.unwrap_err().kind(), kind, "{sql}");
    }
    let elsewhere = shop.store.transaction_with(other.driver.begin()).await;
    assert_eq!(elsewhere.unwrap_err().kind(), StoreErrorKind::Invalid);
}

/// Refuses its commit, and rolls back only after the store has asked twice for the outcome.
struct SlowToAbort(Sqlx08, Arc<Proxy>);

impl Transaction for SlowToAbort {
    async fn fetch(&mut self, sql: &str, values: &[Option<String>]) -> Result<Option<String>, DriverError> {
        self.0.fetch(sql, values).await
    }

    async fn commit(self) -> Result<(), DriverError> {
        let Self(transaction, proxy) = self;
        let asked = move || proxy.count(|sql| sql.contains("pg_xact_status"));
        let before = asked();
        tokio::spawn(async move {
            while asked() < before + 2 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            transaction.rollback().await
        });
        Err(DriverError::new("duplicate key", Some("23505")))
    }

    async fn rollback(self) -> Result<(), DriverError> {
        self.0.rollback().await
    }
}

#[tokio::test]
async fn a_refusal_that_arrives_before_its_rollback_is_no_unknown_outcome() {
    let shop = Shop::<sqlx::PgPool>::start().await;
    let store = PostgresStore::connect(&shop.proxy.url(&shop.database)).await.unwrap();
    let proxy = Arc::new(shop.proxy);
    let begin = async { Sqlx08::begin(&shop.driver).await.map(|tx| SlowToAbort(tx, Arc::clone(&proxy))) };
    let tx = store.transaction_with(begin).await.unwrap();
    assert_eq!(tx.commit().await.unwrap_err().kind(), StoreErrorKind::Invalid);
}

macro_rules! driver {
    ($name:ident, $pool:ty, $transaction:ty, |$url:ident| $open:expr, |$it:ident| $begin:expr) => {
        #[async_trait]
        impl Driver for $pool {
            type Transaction = $transaction;

            async fn open($url: &str) -> Self {
                $open.unwrap()
            }

            async fn begin(&self) -> Result<$transaction, BoxError> {
                let $it = self;
                Ok($begin.await?)
            }
        }

        mod $name {
            idem_conformance::transactions!(crate::harness::Shop<$pool>);

            #[tokio::test]
            async fn a_consumer_commits_once_and_hears_of_each_failure() {
                super::consume::<$pool>().await;
            }
        }
    };
}

driver!(
    on_diesel,
    diesel_async::pooled_connection::deadpool::Pool<diesel_async::AsyncPgConnection>,
    Diesel,
    |url| Self::builder(AsyncDieselConnectionManager::new(url)).build(),
    |pool| Diesel::begin(pool)
);
driver!(on_sea_orm, sea_orm::DatabaseConnection, SeaOrm, |url| sea_orm::Database::connect(url).await, |db| {
    SeaOrm::begin(db)
});
driver!(on_sqlx08, sqlx::PgPool, Sqlx08, |url| Self::connect(url).await, |pool| Sqlx08::begin(pool));
driver!(
    on_tokio_postgres,
    deadpool_postgres::Pool,
    TokioPostgres<deadpool_postgres::Object>,
    |url| Self::builder(deadpool_postgres::Manager::new(url.parse().unwrap(), tokio_postgres::NoTls)).build(),
    |pool| TokioPostgres::begin(pool.get(), |it| it)
);
