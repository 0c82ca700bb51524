//! Commits that are refused, lost, late or not answered.

use std::{assert_matches, time::Duration};

use idem_core::{
    engine::{Answer, RunError},
    error::ErrorKind,
    store::State,
};
use idem_test_support::{Fault, contains};
use sqlx::error::DatabaseError;
use tokio::sync::oneshot;

use super::{
    halt::halt,
    shop::{Shop, executed, key, order, policy, replayed, told},
};
use crate::rig::{LEASE, print, statements_of_calls};

#[tokio::test]
async fn the_order_and_its_answer_are_there_together() {
    let shop = Shop::new().await;
    let Ok(Answer::Executed(first)) = shop.order().await else { panic!("the first request runs") };
    let Ok(Answer::Replayed(again)) = shop.order().await else { panic!("the second request is replayed") };
    assert_eq!((&first, shop.orders().await), (&again, 1));
    // The order is: begin, fence, the handler's insert, the end of the guard, answer, commit.
    let seen = statements_of_calls(&shop.proxy);
    let from = seen.iter().position(|sql| sql.starts_with("BEGIN")).expect("a transaction");
    let kinds: Vec<_> =
        seen[from..from + 6].iter().map(|sql| sql.trim_start().chars().take(5).collect::<String>()).collect();
    assert_eq!(kinds, ["BEGIN", "SELEC", "INSER", "CLOSE", "UPDAT", "COMMI"]);
}

#[tokio::test]
async fn a_commit_that_lands_while_it_is_being_settled_is_waited_for() {
    let shop = Shop::new().await;
    // The connection breaks before the server sees the commit. A read would find a record in progress.
    let strike = shop.strike_commit(Fault::Late);
    let (ran, ()) = tokio::join!(shop.order(), async {
        strike.struck().await;
        // The claim that finds out the outcome waits for the row, which the transaction still holds.
        shop.rig.blocked(1).await;
        strike.release().await;
    });
    assert!(executed(&ran), "{ran:?}");
    assert_eq!(shop.orders().await, 1);
}

#[tokio::test]
async fn a_refused_commit_leaves_nothing() {
    let shop = Shop::new().await;
    shop.rig
        .sql(
            "CREATE TABLE item (name text PRIMARY KEY); ALTER TABLE orders ADD FOREIGN KEY (item) REFERENCES item
             DEFERRABLE INITIALLY DEFERRED",
        )
        .await;
    let ran = shop.order().await;
    assert_eq!(told(&ran), Some(ErrorKind::RolledBack), "{ran:?}");
    assert_eq!(shop.orders().await, 0);
    assert_matches!(shop.rig.record(&key()).await.expect("a record").state, State::Failed { .. });
    shop.rig.sql("INSERT INTO item VALUES ('book')").await;
    assert!(executed(&shop.order().await));
}

#[tokio::test]
async fn a_deadlock_is_reported_and_the_retry_succeeds() {
    let shop = Shop::new().await;
    shop.rig.sql("CREATE TABLE stock (item text PRIMARY KEY); INSERT INTO stock VALUES ('a'), ('b')").await;
    let mut other = shop.rig.direct.begin().await.expect("a transaction");
    // The last one to wait completes the deadlock, and detects it after its own timeout. This must be our transaction.
    sqlx::query("SET LOCAL deadlock_timeout = '1h'").execute(&mut *other).await.expect("a setting");
    sqlx::query("UPDATE stock SET item = item WHERE item = 'b'").execute(&mut *other).await.expect("a lock");
    let (begun, wait) = oneshot::channel();
    let (go, told_to_go) = oneshot::channel::<()>();
    let (ran, (), ()) = tokio::join!(
        shop.run(async move |store, op| {
            let mut tx = store.begin(op).await?;
            sqlx::query("SET LOCAL deadlock_timeout = '10ms'").execute(&mut *tx).await?;
            sqlx::query("UPDATE stock SET item = item WHERE item = 'a'").execute(&mut *tx).await?;
            begun.send(()).expect("the other transaction waits for this");
            told_to_go.await?;
            sqlx::query("UPDATE stock SET item = item WHERE item = 'b'").execute(&mut *tx).await?;
            order(tx).await
        }),
        async {
            wait.await.expect("it begins");
            let update = sqlx::query("UPDATE stock SET item = item WHERE item = 'a'");
            update.execute(&mut *other).await.expect("our transaction was rolled back");
            other.rollback().await.expect("a rollback");
        },
        async {
            shop.rig.blocked(1).await;
            go.send(()).expect("it waits");
        }
    );
    let Err(RunError::Work(error)) = &ran else { panic!("it must be rolled back: {ran:?}") };
    let refused = error.downcast_ref::<sqlx::Error>().and_then(sqlx::Error::as_database_error);
    assert_eq!(refused.and_then(DatabaseError::code).as_deref(), Some("40P01"), "{error}");
    assert_eq!(shop.orders().await, 0);
    assert!(executed(&shop.order().await));
}

#[tokio::test]
async fn an_unconfirmed_commit_is_unknown_to_its_caller_and_known_to_a_retry() {
    for (fault, committed) in [(Fault::LoseReply, true), (Fault::LoseRequest, false)] {
        let shop = Shop::new().await;
        let (store, proxy) = (shop.store.clone(), &shop.proxy);
        let strike = shop.strike_commit(fault);
        let (halt, meanwhile) = halt();
        let work = async move |op| {
            let tx = store.begin(op).await?;
            halt.here().await;
            order(tx).await
        };
        let hasty = policy().settle_within(Duration::from_millis(500));
        let fails = async {
            proxy.every(contains("AS judged"), Fault::LoseRequest);
        };
        let (ran, ()) =
            tokio::join!(shop.engine.run(key(), print(1), &hasty, work), meanwhile.happens(fails));
        strike.struck().await;
        assert_matches!(&ran, Err(RunError::Engine(error)) if error.kind() == ErrorKind::Unknown);
        shop.rig.elapse(LEASE).await;
        let again = shop.order_elsewhere().await;
        assert!(if committed { replayed(&again) } else { executed(&again) }, "{fault:?}: {again:?}");
        assert_eq!(shop.orders().await, 1, "{fault:?}");
    }
}
