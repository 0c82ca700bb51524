//! SQLite goes on with a statement whose future is dropped, as after a timeout of the handler.

use std::future::pending;

use futures_util::FutureExt as _;
use idem_core::{BoxError, Operation, engine::Ending};
use idem_sqlite::SqliteStore;
use sqlx::SqliteConnection;
use tokio::sync::oneshot;

use super::{Shop, not_found};
use crate::rig::{ORDER, answer};

const ENDLESS: [&str; 2] = [
    "WITH RECURSIVE referrers (id) AS (SELECT 1 UNION ALL SELECT 3 - id FROM referrers)
     SELECT count(*) FROM referrers",
    "WITH RECURSIVE referrers (id) AS (SELECT 1 UNION ALL SELECT 3 - id FROM referrers)
     INSERT INTO orders SELECT NULL, count(*) FROM referrers",
];
/// It takes enough instructions for SQLite to ask whether it may go on.
const LONG_ORDER: &str =
    "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers LIMIT 200000)
    INSERT INTO orders SELECT NULL, count(*) FROM numbers";

/// Adds an order, and sends the statement without waiting for it.
async fn abandon(tx: &mut SqliteConnection, sql: &'static str) -> sqlx::Result<()> {
    sqlx::query(ORDER).execute(&mut *tx).await?;
    drop(sqlx::query(sql).execute(tx).now_or_never());
    Ok(())
}

/// Only a rollback makes the refusal after the charge final.
async fn frees_the_lock<F>(
    expected: Result<u16, idem_core::error::ErrorKind>,
    work: impl FnOnce(SqliteStore, Operation, &'static str) -> F + Copy + Send + 'static,
) where
    F: Future<Output = Result<Ending, BoxError>> + Send + 'static,
{
    for sql in ENDLESS {
        let shop = Shop::new().await;
        assert_eq!(shop.request("endless", move |store, op| work(store, op, sql)).await, expected, "{sql}");
        if expected.is_ok() {
            assert_eq!(shop.order("endless").await, expected, "the refusal is final");
        }
        let next = shop.request("next", async |store, op| {
            let mut tx = store.begin(op).await?;
            sqlx::query(LONG_ORDER).execute(&mut *tx).await?;
            Ok(tx.complete(answer()).await?.into())
        });
        assert_eq!(next.await, Ok(201), "{sql}");
        assert_eq!(shop.rig.count("orders").await, 1);
    }
}

#[tokio::test]
async fn dropping_a_transaction_interrupts_its_statement() {
    frees_the_lock(Err(idem_core::error::ErrorKind::RolledBack), async |store, op, sql| {
        let mut tx = store.begin(op).await?;
        abandon(&mut tx, sql).await?;
        drop(tx);
        // The lock is free before the handler returns.
        sqlx::query("DELETE FROM carts").execute(store.pool()).await?;
        Ok(not_found())
    })
    .await;
}

#[tokio::test]
async fn a_rollback_interrupts_the_statement() {
    frees_the_lock(Ok(404), async |store, op, sql| {
        let mut tx = store.begin(op).await?;
        abandon(&mut tx, sql).await?;
        drop(tx.rollback().await);
        Ok(not_found())
    })
    .await;
}

#[tokio::test]
async fn a_step_that_fails_interrupts_its_statement() {
    frees_the_lock(Err(idem_core::error::ErrorKind::RolledBack), async |store, mut op, sql| {
        let step = store.step::<(), _>(&mut op, "refer", async |tx| {
            abandon(tx, sql).await?;
            Err("too slow".into())
        });
        let error = step.await.unwrap_err();
        assert_eq!(std::error::Error::source(&error).unwrap().to_string(), "too slow");
        Ok(not_found())
    })
    .await;
}

#[tokio::test]
async fn dropping_a_step_interrupts_its_statement() {
    frees_the_lock(Err(idem_core::error::ErrorKind::RolledBack), async |store, mut op, sql| {
        let (send, is_sent) = oneshot::channel();
        let step = store.step::<(), _>(&mut op, "refer", async |tx| {
            abandon(tx, sql).await?;
            send.send(()).unwrap();
            pending().await
        });
        tokio::select! { _ = step => unreachable!(), _ = is_sent => Ok(not_found()) }
    })
    .await;
}

#[tokio::test]
async fn a_commit_interrupts_nothing_even_if_its_call_is_dropped() {
    let shop = Shop::new().await;
    let status = shop.request("long", async |store, op| {
        let mut tx = store.begin(op).await?;
        abandon(&mut tx, LONG_ORDER).await?;
        drop(tx.complete(answer()).now_or_never());
        Ok(not_found())
    });
    assert_eq!(status.await, Ok(201));
    assert_eq!(shop.rig.count("orders").await, 2);
}
