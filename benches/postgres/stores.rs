//! The stores of idem.

use std::time::Duration;

use idem::{
    KeyStore,
    store::{Claim, ClaimOutcome, ClaimRequest},
};
use idem_test_support::Database;
use sqlx::{PgPool, postgres::PgPoolOptions};

/// A pool with the settings of [`idem::PostgresStore::connect`] and with open connections.
pub(crate) async fn pool(database: &Database) -> PgPool {
    PgPoolOptions::new()
        .max_connections(32)
        .min_connections(30)
        .acquire_timeout(Duration::from_secs(5))
        .test_before_acquire(false)
        .connect_with(database.options())
        .await
        .expect("a pool")
}

/// Claims a new key.
pub(crate) async fn claim(store: &impl KeyStore, request: &ClaimRequest) -> Claim {
    match store.claim(request).await.expect("a claim") {
        ClaimOutcome::Claimed(claim) => claim,
        other @ (ClaimOutcome::Completed(_)
        | ClaimOutcome::InProgress { .. }
        | ClaimOutcome::InDoubt { .. }
        | ClaimOutcome::Mismatch) => panic!("a fresh key was answered with {other:?}"),
    }
}
