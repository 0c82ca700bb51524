//! Which run may begin a transaction, and what other callers see while it is open.

use std::assert_matches;

use idem_core::{
    Policy,
    engine::{Answer, RunError},
    error::ErrorKind,
};
use idem_postgres::{PostgresStore, Settings};
use tokio::sync::oneshot;

use super::{
    halt::halt,
    shop::{Shop, executed, insert, key, order, told},
};
use crate::rig::{LEASE, patient, pool, print};

#[tokio::test]
async fn an_owner_that_pauses_in_a_transaction_does_not_wedge_the_key() {
    let shop = Shop::new().await;
    let store = shop.store.clone();
    let short = Policy::default().lease(std::time::Duration::from_millis(300));
    let open = "SELECT count(*) FROM pg_stat_activity
        WHERE datname = current_database() AND state = 'idle in transaction'";
    let (go, told_to_go) = oneshot::channel::<()>();
    let work = async move |op| {
        let mut tx = store.begin(op).await?;
        insert(&mut tx).await?;
        // The server ends the transaction when the lease is over. Then other callers continue.
        told_to_go.await?;
        order(tx).await
    };
    let (ran, ()) = tokio::join!(shop.engine.run(key(), print(1), &short, work), async {
        shop.rig.until(open, 1).await;
        shop.rig.until(open, 0).await;
        let mut taken = shop.order_elsewhere().await;
        while matches!(taken, Ok(Answer::InProgress { .. })) {
            taken = shop.order_elsewhere().await;
        }
        assert!(executed(&taken), "{taken:?}");
        go.send(()).expect("it waits");
    });
    assert_matches!(ran, Ok(Answer::InProgress { .. }) | Err(_));
    assert_eq!(shop.orders().await, 1);
}

#[tokio::test]
async fn a_pool_of_one_connection_is_enough() {
    let shop = Shop::with(1, patient()).await;
    let ran = shop.run(async move |store, mut op| {
        store.step(&mut op, "drafted", async |tx| insert(tx).await).await?;
        store.step(&mut op, "checked", async |tx| insert(tx).await).await?;
        order(store.begin(op).await?).await
    });
    assert!(executed(&ran.await));
    assert_eq!(shop.orders().await, 3);
    assert_eq!(shop.proxy.connections(), 2, "the store's own one, and one that was never replaced");
}

#[tokio::test]
async fn a_transaction_of_the_application_may_carry_the_operation() {
    let shop = Shop::new().await;
    let ran = shop.run(async move |store, op| {
        let mut own = store.pool().begin().await?;
        insert(&mut own).await?;
        order(store.begin_in(own, op).await?).await
    });
    assert!(executed(&ran.await));
    assert_eq!(shop.orders().await, 2);
}

#[tokio::test]
async fn a_transaction_above_read_committed_is_refused_before_it_locks() {
    for level in ["REPEATABLE READ", "SERIALIZABLE"] {
        let shop = Shop::new().await;
        let begin = if level == "SERIALIZABLE" {
            "BEGIN ISOLATION LEVEL SERIALIZABLE"
        } else {
            "BEGIN ISOLATION LEVEL REPEATABLE READ"
        };
        let ran = shop.run(async move |store, op| {
            let mut own = store.pool().begin_with(begin).await?;
            insert(&mut own).await?;
            order(store.begin_in(own, op).await?).await
        });
        let ran = ran.await;
        assert_eq!(told(&ran), Some(ErrorKind::Invalid), "{level}: {ran:?}");
        assert_eq!(shop.orders().await, 0, "earlier statements are rolled back");
    }
}

#[tokio::test]
async fn a_store_that_does_not_have_the_record_refuses() {
    let shop = Shop::new().await;
    let another =
        PostgresStore::with(pool(&shop.rig.database, 2), Settings::new().table("other_key").expect("a name"))
            .await
            .expect("a store");
    another.migrate().await.expect("another table");
    let ran = shop.run(async move |_, op| order(another.begin(op).await?).await).await;
    assert_matches!(ran, Ok(Answer::InProgress { .. }));
    assert_eq!(shop.orders().await, 0);
}

#[tokio::test]
async fn the_fence_resets_its_settings_and_limits_idle_time_to_the_lease() {
    let shop = Shop::new().await;
    let ran = shop.run(async move |store, op| {
        let mut tx = store.begin(op).await?;
        let (wait, idle): (String, String) = sqlx::query_as(
            "SELECT current_setting('lock_timeout'), current_setting('idle_in_transaction_session_timeout')",
        )
        .fetch_one(&mut *tx)
        .await?;
        assert_eq!(wait, "0", "the application's lock timeout is unchanged");
        let millis: u64 = idle.trim_end_matches("ms").parse().expect("milliseconds");
        let lease = u64::try_from(LEASE.as_millis())?;
        assert!((lease - 10_000..=lease).contains(&millis), "{idle}");
        order(tx).await
    });
    assert!(executed(&ran.await));
    // Neither setting outlives the transaction.
    let left: (String, String) = sqlx::query_as(
        "SELECT current_setting('lock_timeout'), current_setting('idle_in_transaction_session_timeout')",
    )
    .fetch_one(shop.store.pool())
    .await
    .expect("settings");
    assert_eq!(left, ("0".to_owned(), "0".to_owned()));
}

/// How long the server lets a transaction be idle, as text.
const IDLE: &str = "SELECT current_setting('idle_in_transaction_session_timeout')";

#[tokio::test]
async fn an_owner_may_end_after_its_lease_if_there_was_no_takeover() {
    let shop = Shop::new().await;
    let (halt, meanwhile) = halt();
    let (ran, ()) = tokio::join!(
        shop.run(async move |store, op| {
            halt.here().await;
            let mut tx = store.begin(op).await?;
            let idle: String = sqlx::query_scalar(IDLE).fetch_one(&mut *tx).await?;
            assert_eq!(idle, "1s", "there is time for the next statement");
            order(tx).await
        }),
        meanwhile.happens(async {
            // This happens when the host was suspended: only the database's clock went on.
            shop.rig.elapse(LEASE).await;
        })
    );
    assert!(executed(&ran), "{ran:?}");
    assert_eq!(shop.orders().await, 1);
}

#[tokio::test]
async fn a_shorter_idle_limit_of_the_applications_stays() {
    let shop = Shop::new().await;
    let ran = shop.run(async move |store, op| {
        let mut own = store.pool().begin().await?;
        sqlx::query("SET LOCAL idle_in_transaction_session_timeout = '7s'").execute(&mut *own).await?;
        let mut tx = store.begin_in(own, op).await?;
        let idle: String = sqlx::query_scalar(IDLE).fetch_one(&mut *tx).await?;
        assert_eq!(idle, "7s");
        order(tx).await
    });
    assert!(executed(&ran.await));
}

#[tokio::test]
async fn a_statement_that_fails_leaves_nothing_and_is_tried_again() {
    for fault in [idem_test_support::Fault::LoseRequest, idem_test_support::Fault::LoseReply] {
        for statement in ["BEGIN", "read_committed"] {
            let shop = Shop::new().await;
            let strike = shop.strike(statement, fault);
            let ran = shop.order().await;
            strike.struck().await;
            assert!(executed(&ran), "another connection begins: {statement} {fault:?}: {ran:?}");
            assert_eq!(shop.orders().await, 1, "{statement} {fault:?}");
        }
        for statement in ["INSERT INTO orders", "SET status = 'completed'"] {
            let shop = Shop::new().await;
            let strike = shop.strike(statement, fault);
            let ran = shop.order().await;
            strike.struck().await;
            assert_matches!(ran, Err(RunError::Work(_)), "{statement} {fault:?}: {ran:?}");
            assert_eq!(shop.orders().await, 0, "{statement} {fault:?}");
            let again = shop.order().await;
            assert!(executed(&again), "{statement} {fault:?}: {again:?}");
            assert_eq!(shop.orders().await, 1, "{statement} {fault:?}");
        }
    }
}
