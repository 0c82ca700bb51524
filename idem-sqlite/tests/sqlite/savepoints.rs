//! `commit` of a consumer's transaction, while the rollbacks of its savepoints still wait for sqlx's thread.

use std::{pin::pin, sync::mpsc};

use futures_util::{FutureExt as _, poll};
use idem_core::error::{StoreError, StoreErrorKind};
use sqlx::{Connection as _, Sqlite, SqliteConnection, Transaction};

use crate::rig::{ORDER, Rig, complete};

/// Holds the connection's thread in a statement that was dropped, until the returned sender is dropped.
async fn hold_thread(connection: &mut SqliteConnection) -> mpsc::Sender<()> {
    let (hold, release) = mpsc::channel();
    connection.lock_handle().await.unwrap().set_progress_handler(1, move || release.recv().is_err());
    assert!(sqlx::raw_sql("SELECT 1").execute(connection).now_or_never().is_none());
    hold
}

async fn consumer(rig: &Rig) -> Transaction<'static, Sqlite> {
    let mut tx = rig.store.pool().begin().await.unwrap();
    assert!(rig.store.inbox().once(&mut tx, "shop", "paid-1").await.unwrap());
    sqlx::raw_sql(ORDER).execute(&mut *tx).await.unwrap();
    tx
}

/// Lets the thread go on only after the commit has begun.
async fn commit(
    rig: &Rig,
    tx: Transaction<'static, Sqlite>,
    hold: mpsc::Sender<()>,
) -> Result<(), StoreError> {
    let mut commit = pin!(rig.store.commit(tx));
    if let std::task::Poll::Ready(committed) = poll!(&mut commit) {
        return committed;
    }
    drop(hold);
    commit.await
}

#[tokio::test]
async fn a_commit_after_failed_savepoints_succeeds() {
    let rig = Rig::new().await;
    let mut tx = consumer(&rig).await;
    for _ in 0..3 {
        let mut savepoint = tx.begin().await.unwrap();
        sqlx::raw_sql(ORDER).execute(&mut *savepoint).await.unwrap();
        sqlx::raw_sql("INSERT INTO orders VALUES (1, 'taken')").execute(&mut *savepoint).await.unwrap_err();
    }
    let mut savepoint = tx.begin().await.unwrap();
    let hold = hold_thread(&mut savepoint).await;
    drop(savepoint);
    commit(&rig, tx, hold).await.unwrap();
    assert_eq!(rig.count("orders").await, 1);
}

#[tokio::test]
async fn a_commit_fails_if_a_timeout_around_a_savepoint_has_ended_the_transaction() {
    let rig = Rig::new().await;
    let mut tx = consumer(&rig).await;
    let hold = hold_thread(&mut tx).await;
    assert!(tx.begin().now_or_never().is_none());
    let committed = commit(&rig, tx, hold).await;
    assert_eq!(rig.count("orders").await, 0, "sqlx no longer rolls back twice for a dropped `begin`");
    assert_eq!(committed.map_err(|error| error.kind()), Err(StoreErrorKind::Invalid));
    complete(&rig.store, "later").await;
}
