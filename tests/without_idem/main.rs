//! Two failures of common hand-written code. They are the reason for this library. `tests/crashes` and the example `charges` make
//! the same requests with the library.

#![expect(clippy::expect_used, reason = "a test's helpers fail like the test itself")]

mod gateway;
mod usual;

use std::time::Duration;

use futures_util::future::join_all;
use idem_test_support::postgres;
use sqlx::PgPool;
use tokio::{
    sync::Barrier,
    time::{interval, timeout},
};

use gateway::Gateway;

const BOUND: Duration = Duration::from_secs(30);

/// Waits for an event that the server does in its own time.
async fn until_counted(pool: &PgPool, count: &'static str, expected: i64) {
    let mut look = interval(Duration::from_millis(10));
    let counted = async {
        while sqlx::query_scalar::<_, i64>(count).fetch_one(pool).await.expect("a count") != expected {
            look.tick().await;
        }
    };
    timeout(BOUND, counted).await.unwrap_or_else(|_| panic!("the count never reached {expected}: {count}"));
}

#[tokio::test]
async fn select_for_update_first_answers_one_of_two_requests_with_a_500() {
    let database = postgres().database().await;
    let pool = database.pool(2).await;
    usual::migrate(&pool).await;
    let (gateway, both_looked) = (Gateway::silent(), Barrier::new(2));
    gateway.answer();

    let (one, other) = tokio::join!(
        usual::select_first(&pool, &gateway, &both_looked),
        usual::select_first(&pool, &gateway, &both_looked)
    );

    let (created, failed) = if one.is_ok() { (one, other) } else { (other, one) };
    assert_eq!(created.expect("one of two"), 201);
    let error = failed.expect_err("the other");
    assert!(
        error.as_database_error().is_some_and(sqlx::error::DatabaseError::is_unique_violation),
        "{error}"
    );
    assert_eq!(gateway.charges(), 1, "the gateway charged once, which is why this bug is hard to see");
}

#[tokio::test]
async fn a_claim_inside_the_request_s_transaction_holds_connections_and_charges_twice() {
    const RETRIES: usize = 3;
    let database = postgres().database().await;
    let (pool, watcher) = (database.pool(4).await, database.pool(1).await);
    usual::migrate(&pool).await;
    let gateway = Gateway::silent();

    let first = usual::claim_inside(&pool, &gateway);
    let crash = async {
        gateway.has_charged(1).await;
        let retries = async { join_all((0..RETRIES).map(|_| usual::claim_inside(&pool, &gateway))).await };
        let crash = async {
            let waiting = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
            until_counted(&watcher, waiting, 3).await;
            assert!(
                pool.try_acquire().is_none(),
                "each retry holds a connection for the whole provider call"
            );
            let owner = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
                WHERE datname = current_database() AND state = 'idle in transaction'";
            until_counted(&watcher, owner, 1).await;
            gateway.has_charged(2).await;
            gateway.answer();
        };
        tokio::join!(retries, crash).0
    };
    let (first, retries) = timeout(BOUND, async { tokio::join!(first, crash) }).await.expect("in time");

    first.expect_err("its connection died between the charge and the commit");
    for retry in retries {
        assert_eq!(retry.expect("a retry"), 201);
    }
    assert_eq!(gateway.charges(), 2, "the crash rolled the claim back with everything else");
}
