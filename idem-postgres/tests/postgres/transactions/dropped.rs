//! Transactions that the handler does not complete: it returns, drops them, or leaves a savepoint open.

use std::{assert_matches, future::Future as _, pin::pin, sync::Arc, task::Poll};

use idem_core::{StoredResponse, engine::Answer, error::ErrorKind};
use idem_postgres::Settings;
use idem_test_support::Fault;
use sqlx::Connection as _;

use super::shop::{Shop, executed, insert, order, replayed, told};
use crate::{faults::yield_until, rig::patient};

#[tokio::test]
async fn a_dropped_transaction_is_rolled_back_and_the_work_gives_the_answer() {
    let shop = Shop::with(1, patient()).await;
    let ran = shop.run(async move |store, op| {
        let mut tx = store.begin(op).await?;
        insert(&mut tx).await?;
        drop(tx);
        Ok(StoredResponse::new(409, "out of stock")?)
    });
    assert!(executed(&ran.await));
    assert!(replayed(&shop.order().await), "a refusal ends the operation");
    assert_eq!(shop.orders().await, 0);
    insert(&mut shop.store.pool().acquire().await.expect("a connection")).await.expect("a row");
    assert_eq!(shop.proxy.connections(), 2, "the store's own one, and one that was rolled back and kept");
}

#[tokio::test]
async fn a_transaction_that_is_rolled_back_gives_the_operation_back() {
    let shop = Shop::with(1, patient()).await;
    let ran = shop.run(async move |store, op| {
        let mut tx = store.begin(op).await?;
        insert(&mut tx).await?;
        order(store.begin(tx.rollback().await).await?).await
    });
    assert!(executed(&ran.await));
    assert_eq!(shop.orders().await, 1);
}

#[tokio::test]
async fn a_transaction_that_is_dropped_in_a_statement_blocks_no_other_call() {
    let shop = Shop::with(1, patient()).await;
    let held = shop.strike("INSERT INTO orders", Fault::Hold);
    let waits = held.clone();
    let (tell, dropped) = tokio::sync::oneshot::channel();
    let ran = shop.run(async move |store, op| {
        let mut tx = store.begin(op).await?;
        {
            let mut inserting = pin!(insert(&mut tx));
            let mut struck = pin!(waits.struck());
            // The future is dropped as soon as its statement is on the way.
            std::future::poll_fn(|context| {
                assert!(inserting.as_mut().poll(context).is_pending());
                struck.as_mut().poll(context)
            })
            .await;
        }
        drop(tx);
        tell.send(()).expect("the test waits");
        Ok(StoredResponse::new(409, "too slow")?)
    });
    let (ran, ()) = tokio::join!(ran, async {
        dropped.await.expect("the transaction is dropped");
        held.release().await;
    });
    assert!(executed(&ran), "{ran:?}");
    assert_eq!(shop.orders().await, 0);
}

#[tokio::test]
async fn a_connection_that_hangs_on_its_return_leaves_the_pool() {
    // The connection has to reach the call timeout.
    let shop = Arc::new(Shop::with(1, Settings::new()).await);
    let wire = Arc::clone(&shop);
    let ran = shop.run(async move |store, op| {
        drop(store.begin(op).await?);
        // No other task may run before this line, since the pool has yet to test the connection.
        wire.proxy.black_hole(true);
        Ok(StoredResponse::new(409, "out of stock")?)
    });
    assert!(!executed(&ran.await));
    let pool = shop.store.pool();
    yield_until(|| pool.size() == 0).await;
    shop.proxy.black_hole(false);
    insert(&mut pool.acquire().await.expect("a connection")).await.expect("a row");
}

#[tokio::test]
async fn the_work_may_use_savepoints() {
    let shop = Shop::new().await;
    let ran = shop.run(async move |store, op| {
        let mut tx = store.begin(op).await?;
        let mut savepoint = tx.begin().await?;
        insert(&mut savepoint).await?;
        assert!(sqlx::query("SELECT 1 / 0").execute(&mut *savepoint).await.is_err());
        savepoint.rollback().await?;
        let mut savepoint = tx.begin().await?;
        insert(&mut savepoint).await?;
        savepoint.commit().await?;
        Ok(tx.complete(StoredResponse::new(201, "ordered")?).await?)
    });
    assert!(executed(&ran.await));
    assert_eq!(shop.orders().await, 1);

    let shop = Shop::new().await;
    let ran = shop.run(async move |store, op| {
        let mut tx = store.begin(op).await?;
        let savepoint = tx.begin().await?;
        // The savepoint stays open, so a COMMIT would only release it.
        std::mem::forget(savepoint);
        order(tx).await
    });
    let ran = ran.await;
    assert_eq!(told(&ran), Some(ErrorKind::Invalid), "{ran:?}");
    assert_eq!(shop.orders().await, 0);
    assert!(executed(&shop.order().await));
}

#[tokio::test]
async fn an_ignored_error_aborts_the_transaction() {
    let shop = Shop::new().await;
    let ran = shop.run(async move |store, op| {
        let mut tx = store.begin(op).await?;
        insert(&mut tx).await?;
        assert!(sqlx::query("SELECT 1 / 0").execute(&mut *tx).await.is_err());
        let refused = tx.complete(StoredResponse::new(201, "ordered")?).await;
        assert_eq!(refused.as_ref().err().map(idem_core::Error::kind), Some(ErrorKind::RolledBack));
        Ok(StoredResponse::new(503, "later")?)
    });
    assert_matches!(ran.await, Ok(Answer::Unfinished));
    assert_eq!(shop.orders().await, 0);
    assert!(executed(&shop.order().await));
}

#[tokio::test]
async fn a_transaction_may_be_dropped_at_every_await_of_its_end() {
    // The commit runs in its own task. After the first poll, the answer is final.
    for polls in 0..3 {
        let shop = Shop::new().await;
        let ran = shop.run(async move |store, op| {
            let mut tx = store.begin(op).await?;
            insert(&mut tx).await?;
            let mut ending = pin!(tx.complete(StoredResponse::new(201, "ordered")?));
            for _ in 0..polls {
                let polled = std::future::poll_fn(|context| Poll::Ready(ending.as_mut().poll(context))).await;
                if let Poll::Ready(done) = polled {
                    return Ok(idem_core::engine::Ending::from(done?));
                }
                tokio::task::yield_now().await;
            }
            Ok(StoredResponse::new(504, "too slow")?.into())
        });
        let ran = ran.await;
        let ended = polls > 0;
        assert_eq!(executed(&ran), ended, "{polls}: {ran:?}");
        assert_eq!(shop.orders().await, i64::from(ended));
        let again = shop.order().await;
        assert!(if ended { replayed(&again) } else { executed(&again) }, "{again:?}");
        assert_eq!(shop.orders().await, 1);
    }
}
