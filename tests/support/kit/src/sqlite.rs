//! A store in a temporary file.

use std::time::Duration;

use idem_sqlite::{OperationTx, SqliteStore};
use sqlx::{Sqlite, SqliteConnection};

use crate::{Dialect, Place, forward::forward};

// The traits that this implements call `open` and `elapse` below.
forward!(SqliteStore, OperationTx, Sqlite, SqliteConnection, Dialect::Sqlite);

async fn open() -> (SqliteStore, Place) {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("sqlite://{}/shop.db", folder.path().display());
    let store = SqliteStore::connect(&url).await.unwrap();
    (store, Place::new(url, folder))
}

async fn elapse(store: &SqliteStore, by: Duration) {
    store.__elapse(by).await.unwrap();
}
