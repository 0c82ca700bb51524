//! State that other code leaves on the connections of the application's pool.

use std::assert_matches;

use idem_core::{KeyStore as _, engine::Answer, store::ClaimOutcome};
use sqlx::{AssertSqlSafe, PgPool};

use crate::{
    rig::{RETENTION, answer, asks, claimed, id, patient},
    transactions::shop::{Shop, executed},
};

/// Each of these spoils a connection for the calls that come after it.
const STRAYS: [&str; 8] = [
    "BEGIN",
    "BEGIN; INSERT INTO orders (item) VALUES ('stray')",
    "BEGIN; SELECT 1 FROM no_such_table",
    "SET default_transaction_read_only = on",
    "SET search_path = pg_catalog",
    "SET statement_timeout = 1",
    "SET synchronous_commit = off",
    "SET default_transaction_isolation = 'serializable'",
];

/// Leaves something on one connection of the pool.
async fn leave(pool: &PgPool, stray: &'static str) {
    let mut connection = pool.acquire().await.expect("a connection");
    // Some of these statements fail, and leave a transaction that failed.
    drop(sqlx::raw_sql(AssertSqlSafe(stray)).execute(&mut *connection).await);
}

#[tokio::test]
async fn a_claim_and_its_end_do_not_meet_what_others_left_on_the_pool() {
    for stray in STRAYS {
        let shop = Shop::with(4, patient()).await;
        leave(shop.store.pool(), stray).await;
        let claim = claimed(shop.store.claim(&asks(&id("k"))).await);
        shop.store.complete(&claim, &answer(), RETENTION).await.expect("it completes");
        let elsewhere = shop.rig.store.claim(&asks(&id("k"))).await;
        assert_matches!(elsewhere, Ok(ClaimOutcome::Completed(_)), "{stray}: {elsewhere:?}");
    }
}

#[tokio::test]
async fn a_transaction_begins_on_a_connection_that_can_keep_its_promise() {
    // The application's own statements need its search path.
    for stray in STRAYS.into_iter().filter(|stray| !stray.contains("search_path")) {
        let shop = Shop::with(4, patient()).await;
        leave(shop.store.pool(), stray).await;
        let ran = shop.order().await;
        assert!(executed(&ran), "{stray}: {ran:?}");
        let elsewhere = shop.order_elsewhere().await;
        assert_matches!(elsewhere, Ok(Answer::Replayed(_)), "{stray}: {elsewhere:?}");
        assert_eq!(shop.orders().await, 1, "{stray}");
    }
}
