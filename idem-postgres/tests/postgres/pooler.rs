//! Statements behind a pooler.

use std::assert_matches;

use idem_core::{KeyStore, error::StoreErrorKind, store::ClaimOutcome};
use idem_postgres::PostgresStore;
use idem_test_support::{Proxy, contains, postgres};

use crate::rig::{LEASE, RETENTION, Rig, answer, asks, claimed, id, kind, patient, pool_to};

#[tokio::test]
async fn unnamed_statements_run_in_a_transaction_of_their_own() {
    let rig = Rig::new().await;
    let proxy = Proxy::to(postgres().addr()).await;
    let store =
        PostgresStore::with(pool_to(proxy.options(&rig.database), 1), patient()).await.expect("a store");
    store.without_names();
    store.migrate().await.unwrap();
    let before = proxy.statements().len();
    let key = id("k");
    let claim = claimed(store.claim(&asks(&key)).await);
    store.complete(&claim, &answer(), RETENTION).await.unwrap();
    assert_matches!(store.claim(&asks(&key)).await, Ok(ClaimOutcome::Completed(_)));
    assert_eq!(kind(store.release(&claim, RETENTION).await), StoreErrorKind::ClaimLost);
    let begun = proxy.statements().iter().skip(before).filter(|sql| sql.starts_with("BEGIN")).count();
    let ended = proxy.statements().iter().skip(before).filter(|sql| sql.starts_with("COMMIT")).count();
    assert_eq!((begun, ended, proxy.statements().len() - before), (4, 4, 12));
    // Behind a pooler, another client would get the session with this state.
    for kept in ["DISCARD", "LISTEN", "pg_advisory_lock", "TEMP", "SET SESSION"] {
        assert_eq!(proxy.count(contains(kept)), 0, "{kept}");
    }
    let named: i64 = sqlx::query_scalar("SELECT count(*) FROM pg_prepared_statements WHERE name <> ''")
        .persistent(false)
        .fetch_one(store.pool())
        .await
        .unwrap();
    assert_eq!(named, 0);
}

#[tokio::test]
async fn the_lock_timeout_ends_with_its_statement() {
    let rig = Rig::on(postgres(), 1, patient()).await;
    let show = "SELECT current_setting('lock_timeout')";
    let before: String = sqlx::query_scalar(show).fetch_one(rig.store.pool()).await.unwrap();
    let claim = rig.take(&id("k")).await;
    rig.store.renew(&claim, LEASE).await.unwrap();
    rig.store.complete(&claim, &answer(), RETENTION).await.unwrap();
    let after: String = sqlx::query_scalar(show).fetch_one(rig.store.pool()).await.unwrap();
    assert_eq!(before, after, "the connection's state is unchanged");
}
