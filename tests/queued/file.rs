//! The shop's store on SQLite.

use std::time::Duration;

pub(super) type Store = idem::SqliteStore;
pub(super) type Place = tempfile::TempDir;

pub(super) async fn open() -> (Store, Place) {
    let folder = tempfile::tempdir().unwrap();
    (Store::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await.unwrap(), folder)
}

pub(super) async fn elapse(store: &Store, by: Duration) {
    store.__elapse(by).await.unwrap();
}
