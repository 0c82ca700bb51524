//! A store in a new database of the shared server.

use std::time::Duration;

use idem_postgres::{OperationTx, PostgresStore};
use idem_test_support::{elapse_all, patient, postgres};
use sqlx::{PgConnection, Postgres};

use crate::{Dialect, Place, forward::forward};

// The traits that this implements call `open` and `elapse` below.
forward!(PostgresStore, OperationTx, Postgres, PgConnection, Dialect::Postgres);

async fn open() -> (PostgresStore, Place) {
    let database = postgres().database().await;
    let store = PostgresStore::with(database.pool(8).await, patient()).await.unwrap();
    (store, Place::new(database.url(), database))
}

async fn elapse(store: &PostgresStore, by: Duration) {
    elapse_all(store.pool(), "idempotency_key", by).await;
}
