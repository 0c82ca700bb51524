//! Transactions of another driver, whose connections the store does not own.

use futures_util::future::join_all;
use idem_core::{error::StoreErrorKind, outbox::Message};
use idem_postgres::PostgresStore;
use idem_test_support::{Fault, Postgres, Proxy, contains, postgres};

use super::{in_the_end, interrupted, name_standby, paths::count, pause, settings, shop, standbys::Standby};
use crate::{
    driver::{ORDER, Url, order},
    rig::{Rig, kind, pool},
    transactions::shop::{executed, replayed},
};

async fn behind_proxy(server: &Postgres) -> (Rig, Proxy, PostgresStore, Url) {
    let (rig, proxy) = (shop(server).await, Proxy::to(server.addr()).await);
    let store = PostgresStore::with(pool(&rig.database, 4), settings(2000)).await.unwrap();
    let url = Url(proxy.url(&rig.database));
    (rig, proxy, store, url)
}

#[tokio::test]
async fn a_silent_server_is_given_up_at_each_statement() {
    let statements = ["BEGIN", "AS xid", "AS held", "SET status = 'completed'", "COMMIT"];
    join_all(statements.map(async |statement| {
        let (rig, proxy, store, url) = behind_proxy(postgres()).await;
        let is_it = move |sql: &str| sql.replace("COMMITTED", "").contains(statement);
        let held = proxy.next(is_it, Fault::Hold);
        in_the_end(async {
            while held.count() == 0 {
                assert!(!executed(&order(&store, &url, "", ORDER).await), "{statement}");
            }
            proxy.cut_all();
            held.release().await;
            while !replayed(&order(&store, &url, "", ORDER).await) {
                rig.elapse(std::time::Duration::from_mins(5)).await;
            }
        })
        .await;
        assert_eq!(count(&rig, "orders").await, 1, "{statement}");
    }))
    .await;
}

#[tokio::test]
async fn a_statement_that_arrives_late_is_not_committed() {
    let (rig, proxy, store, url) = behind_proxy(postgres()).await;
    let held = proxy.next(contains("_outbox"), Fault::Hold);
    let mut tx = store.transaction_with(url.with(ORDER)).await.unwrap();
    in_the_end(tx.emit(Message::json("late", &1).unwrap())).await.unwrap_err();
    held.release().await;
    assert_eq!(kind(tx.commit().await), StoreErrorKind::Unavailable);
    assert_eq!(count(&rig, "idempotency_key_outbox").await, 0);
}

#[tokio::test]
async fn nothing_is_acknowledged_that_the_standby_lacks() {
    let server = Postgres::builder().start().await;
    let (rig, proxy, store, url) = behind_proxy(&server).await;
    let standby = Standby::of(&server, &rig).await;
    rig.store.transaction_with(url.with(ORDER)).await.unwrap().commit().await.unwrap();
    let mut consumer = store.transaction_with(url.with(ORDER)).await.unwrap();
    assert!(consumer.once("shop", "event").await.unwrap());
    let held = proxy.next(|sql| sql == "COMMIT", Fault::Hold);
    let ordering = tokio::spawn({
        let (store, url) = (store.clone(), url.clone());
        async move { order(&store, &url, "", ORDER).await }
    });
    held.struck().await;
    drop(standby);
    let ending = async {
        let (committed, ()) = tokio::join!(consumer.commit(), held.release());
        assert_eq!(kind(committed), StoreErrorKind::Unknown);
        while count(&rig, "orders").await < 3 {
            pause().await;
        }
        let mut duplicate = store.transaction_with(url.with("")).await.unwrap();
        duplicate.once("shop", "event").await.unwrap_err();
        ordering.await.unwrap().unwrap_err();
    };
    interrupted(&rig, "cancel", Box::pin(ending)).await;
    name_standby(&rig, "").await;
}
