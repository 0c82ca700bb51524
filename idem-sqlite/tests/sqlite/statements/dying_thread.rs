//! sqlx panics on the connection's thread for the parameter `$0`, and the result then looks empty. A command
//! that is queued while that thread unwinds never gets a reply.

use futures_util::FutureExt as _;
use idem_core::{
    BoxError, Effect, Operation, StoredResponse,
    engine::Ending,
    error::{ErrorKind::RolledBack, StoreErrorKind},
};
use idem_sqlite::SqliteStore;
use sqlx::SqliteConnection;
use tokio::time::timeout;

use super::{LIMIT, Shop, not_found};
use crate::rig::{ORDER, answer, slow_unwinding};

const DEADLY: &str = "SELECT * FROM carts WHERE id = $0";

async fn misread(tx: &mut SqliteConnection) {
    assert!(sqlx::query(DEADLY).bind(1).fetch_optional(tx).await.unwrap().is_none());
}

/// The request fails, and its retry books the one charge.
#[expect(clippy::future_not_send, reason = "the span has to stay entered on this thread")]
async fn decides_nothing<F>(work: impl FnOnce(SqliteStore, Operation) -> F + Copy + Send + 'static)
where
    F: Future<Output = Result<Ending, BoxError>> + Send + 'static,
{
    for is_slow in [true, false] {
        let shop = Shop::new().await;
        let _unwinding = is_slow.then(slow_unwinding);
        assert_eq!(shop.request("paid", work).await, Err(RolledBack));
        assert_eq!(shop.order("paid").await, Ok(201));
        assert_eq!((shop.charges(), shop.rig.count("orders").await), (1, 1));
    }
}

#[tokio::test]
async fn a_refusal_after_a_dropped_transaction_is_not_final() {
    decides_nothing(async |store, op| {
        misread(&mut *store.begin(op).await?).await;
        Ok(not_found())
    })
    .await;
}

#[tokio::test]
async fn no_caller_hears_that_nothing_was_done() {
    decides_nothing(async |store, op| {
        misread(&mut *store.begin(op).await?).await;
        Ok(Ending::NotDone)
    })
    .await;
}

#[tokio::test]
async fn a_result_after_a_rollback_is_not_final() {
    decides_nothing(async |store, op| {
        let mut tx = store.begin(op).await?;
        misread(&mut tx).await;
        drop(tx.rollback().await);
        Ok(StoredResponse::new(200, "nothing to book")?.into())
    })
    .await;
}

#[tokio::test]
async fn no_effect_follows_the_rollback() {
    decides_nothing(async |store, op| {
        let mut tx = store.begin(op).await?;
        misread(&mut tx).await;
        let mut op = tx.rollback().await;
        op.effect::<(), _, _>("refund", Effect::repeatable(), async |_| panic!("the cart exists")).await?;
        Ok(not_found())
    })
    .await;
}

#[tokio::test]
async fn a_handler_that_waits_for_its_next_statement_is_ended() {
    decides_nothing(async |store, op| {
        let mut tx = store.begin(op).await?;
        misread(&mut tx).await;
        drop(sqlx::query(ORDER).execute(&mut *tx).await);
        Ok(not_found())
    })
    .await;
}

#[tokio::test]
async fn a_commit_fails() {
    decides_nothing(async |store, op| {
        let mut tx = store.begin(op).await?;
        misread(&mut tx).await;
        Ok(tx.complete(answer()).await?.into())
    })
    .await;
}

#[tokio::test]
async fn a_commit_that_is_queued_behind_the_statement_fails() {
    decides_nothing(async |store, op| {
        let mut tx = store.begin(op).await?;
        drop(sqlx::query(DEADLY).bind(1).execute(&mut *tx).now_or_never());
        Ok(tx.complete(answer()).await?.into())
    })
    .await;
}

#[tokio::test]
async fn a_refusal_after_a_failed_step_is_not_final() {
    decides_nothing(async |store, mut op| {
        let step = store.step::<(), _>(&mut op, "look", async |tx| {
            misread(tx).await;
            Err("no such cart".into())
        });
        step.await.unwrap_err();
        Ok(not_found())
    })
    .await;
}

#[tokio::test]
async fn a_step_records_no_result() {
    decides_nothing(async |store, mut op| {
        let step = store.step(&mut op, "look", async |tx| {
            misread(tx).await;
            Ok(())
        });
        step.await.unwrap_err();
        Ok(not_found())
    })
    .await;
}

#[tokio::test]
async fn a_step_that_waits_for_its_next_statement_is_ended() {
    decides_nothing(async |store, mut op| {
        let step = store.step(&mut op, "look", async |tx| {
            misread(tx).await;
            Ok(sqlx::query(ORDER).execute(&mut **tx).await.map(drop)?)
        });
        step.await?;
        Ok(not_found())
    })
    .await;
}

#[tokio::test]
async fn a_transaction_of_the_pool_frees_the_lock() {
    let shop = Shop::new().await;
    let _unwinding = slow_unwinding();
    for commits in [false, true] {
        let mut tx = shop.rig.store.pool().begin_with("BEGIN IMMEDIATE").await.unwrap();
        misread(&mut tx).await;
        if commits {
            let committed = timeout(LIMIT, shop.rig.store.commit(tx)).await.unwrap();
            assert_eq!(committed.unwrap_err().kind(), StoreErrorKind::Unknown);
        } else {
            drop(tx);
        }
        assert_eq!(shop.order(&commits.to_string()).await, Ok(201));
    }
}
