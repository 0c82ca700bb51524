//! sqlx rolls back two levels if the `begin` of a savepoint fails or is dropped. Nothing may follow that alone.

use idem_core::{StoredResponse, error::ErrorKind, outbox::Message};
use idem_test_support::{Fault, Planned};
use sqlx::{Connection as _, Executor as _, PgConnection, Row as _};

use super::shop::{Ran, Result, Shop, executed, insert};

#[derive(Clone, Copy, Debug)]
enum Opened {
    Begin,
    BeginIn,
    Step,
}

#[derive(Clone)]
enum Savepoint {
    /// A timeout drops its `begin`, which the proxy holds.
    TimesOut(Planned),
    /// Its `begin` fails, since the handler has ignored an error.
    CannotBegin,
    /// The right uses: a statement in it fails, it is dropped, or it is committed, each several times.
    IsOptional,
}

const OPENED: [Opened; 3] = [Opened::Begin, Opened::BeginIn, Opened::Step];

fn ending_savepoint(shop: &Shop, times_out: bool) -> Savepoint {
    if times_out {
        Savepoint::TimesOut(shop.strike("SAVEPOINT _sqlx", Fault::Hold))
    } else {
        Savepoint::CannotBegin
    }
}

/// Drops a call as soon as the proxy holds its statement, and then lets that through.
async fn time_out(call: impl Future, held: &Planned) {
    tokio::select! {
        _ = call => panic!("the statement was not held"),
        () = held.struck() => {}
    }
    held.release().await;
}

/// Inserts no order that stays.
async fn optional_work(connection: &mut PgConnection, how: &Savepoint) -> Result {
    match how {
        Savepoint::TimesOut(held) => time_out(connection.begin(), held).await,
        Savepoint::CannotBegin => {
            assert!(connection.execute("SELECT 1 / 0").await.is_err());
            assert!(connection.begin().await.is_err());
        }
        Savepoint::IsOptional => {
            for _ in 0..3 {
                let mut failed = connection.begin().await?;
                insert(&mut failed).await?;
                assert!(failed.execute("SELECT 1 / 0").await.is_err());
                drop(failed);
                insert(&mut *connection.begin().await?).await?;
                connection.begin().await?.commit().await?;
            }
        }
    }
    Ok(())
}

/// Goes on after every error of its own statements, as a handler with optional work does.
macro_rules! work {
    ($tx:expr, $how:expr) => {{
        optional_work($tx, &$how).await?;
        let _ = $tx.emit(Message::json("order", "placed")?).await;
        // The first statement may only report an earlier error.
        if insert($tx).await.is_err() {
            let _ = insert($tx).await;
        }
    }};
}

async fn order(shop: &Shop, opened: Opened, how: Savepoint) -> Ran {
    shop.run(async move |store, mut op| {
        let mut tx = match opened {
            Opened::Begin => store.begin(op).await?,
            Opened::BeginIn => store.begin_in(store.pool().begin().await?, op).await?,
            Opened::Step => {
                let step = store.step(&mut op, "ordered", async |tx| {
                    work!(tx, how);
                    Ok(())
                });
                step.await?;
                return Ok(op.complete(StoredResponse::new(201, "ordered")?).await?);
            }
        };
        work!(&mut tx, how);
        Ok(tx.complete(StoredResponse::new(201, "ordered")?).await?)
    })
    .await
}

async fn orders_and_messages(shop: &Shop) -> (i64, i64) {
    let messages = shop.rig.direct.fetch_one("SELECT count(*) FROM idempotency_key_outbox").await.unwrap();
    (shop.orders().await, messages.get(0))
}

#[tokio::test]
async fn right_uses_of_savepoints_commit() {
    for opened in OPENED {
        let shop = Shop::with(1, crate::rig::patient()).await;
        assert!(executed(&order(&shop, opened, Savepoint::IsOptional).await), "{opened:?}");
        assert_eq!(orders_and_messages(&shop).await, (1, 1), "{opened:?}");
        assert_eq!(shop.proxy.connections(), 2, "{opened:?}: no session was ended");
    }
}

#[tokio::test]
async fn no_row_and_no_message_is_committed_after_sqlx_has_ended_the_transaction() {
    for opened in OPENED {
        for times_out in [true, false] {
            let shop = Shop::new().await;
            let ran = order(&shop, opened, ending_savepoint(&shop, times_out)).await;
            assert!(!executed(&ran), "{opened:?}, {times_out}: {ran:?}");
            assert_eq!(orders_and_messages(&shop).await, (0, 0), "{opened:?}, {times_out}");
            let retry = order(&shop, opened, Savepoint::IsOptional).await;
            assert!(executed(&retry), "{opened:?}, {times_out}: {retry:?}");
            assert_eq!(orders_and_messages(&shop).await, (1, 1), "{opened:?}, {times_out}");
        }
    }
}

#[tokio::test]
async fn a_consumer_commits_no_marker_and_no_message_after_sqlx_has_ended_its_transaction() {
    let shop = Shop::new().await;
    let mut tx = shop.store.pool().begin().await.unwrap();
    optional_work(&mut tx, &ending_savepoint(&shop, true)).await.unwrap();
    let marked = shop.store.inbox().once(&mut tx, "shop", "paid-1").await;
    assert_eq!(marked.map_err(|error| error.kind()), Err(ErrorKind::Unavailable));
    let added = shop.store.outbox().add(&mut tx, Message::json("order", "paid").unwrap()).await;
    assert_eq!(added.map_err(|error| error.kind()), Err(ErrorKind::Unavailable));
    shop.store.commit(tx).await.unwrap_err();
    assert_eq!(orders_and_messages(&shop).await, (0, 0));
    let mut tx = shop.store.pool().begin().await.unwrap();
    assert!(shop.store.inbox().once(&mut tx, "shop", "paid-1").await.unwrap(), "the redelivery is the first");
}

#[tokio::test]
async fn bare_sqlx_rolls_back_two_levels_for_a_begin_that_fails_or_is_dropped() {
    let shop = Shop::new().await;
    for times_out in [true, false] {
        let mut tx = shop.store.pool().begin().await.unwrap();
        optional_work(&mut tx, &ending_savepoint(&shop, times_out)).await.unwrap();
        assert!(
            !tx.is_in_transaction(),
            "{times_out}: sqlx now rolls back once. When that version is the oldest that idem accepts, remove the \
             sentences about a savepoint that fails to begin from `OperationTx`, `PostgresStore::commit` and \
             docs/guides/handlers.md"
        );
    }
}

#[tokio::test]
async fn bare_sqlx_keeps_a_savepoint_after_a_rollback_to_it() {
    let shop = Shop::new().await;
    let mut tx = shop.store.pool().begin().await.unwrap();
    tx.begin().await.unwrap().rollback().await.unwrap();
    insert(&mut tx).await.unwrap();
    // The `RELEASE` is sent, and the drop then rolls back to the first savepoint, which has the same name.
    let held = shop.strike("RELEASE SAVEPOINT", Fault::Hold);
    time_out(tx.begin().await.unwrap().commit(), &held).await;
    let committed = tx.commit().await;
    assert!(
        committed.is_ok() && shop.orders().await == 0,
        "{committed:?}: sqlx no longer loses the row. When that version is the oldest that idem accepts, remove \
         the sentences about a cancelled commit of a savepoint from `OperationTx` and docs/guides/handlers.md"
    );
}
