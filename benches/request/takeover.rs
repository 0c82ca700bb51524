//! What the claim of an abandoned operation costs, since it returns the stored request.

use std::time::Duration;

use figures::{Spread, take_turns};
use idem::{
    Fingerprint, KeyId, KeyStore, Policy, Scope,
    sqlite::Settings,
    store::{ClaimOutcome, ClaimRequest, StoredRequest},
};
use sqlx::postgres::PgConnectOptions;
use tokio::time::Instant;
use uuid::Uuid;

use crate::{Plan, WITH_SQLITE, ours, pools};

/// The bytes of the stored request. The first one is the baseline.
const SIZES: [usize; 3] = [0, 256, 256 << 10];

pub(crate) async fn measure(plan: &Plan, server: PgConnectOptions) {
    println!("\nµs for the claim of a takeover, one at a time: medians of {} rounds", plan.rounds);
    println!("store     stored bytes        µs  ratio");
    rows(plan, "postgres", &ours::store(server).await).await;
    pools::close_all().await;
    if WITH_SQLITE {
        let folder = tempfile::tempdir().expect("a folder");
        rows(plan, "sqlite", &ours::sqlite_store(&folder.path().join("keys.db"), Settings::new()).await)
            .await;
    }
}

async fn rows(plan: &Plan, name: &str, store: &impl KeyStore) {
    let operations = if plan.each.is_zero() { 1 } else { 200 };
    let rounds = take_turns(plan.rounds, &SIZES, async |&size| {
        let mut times = Vec::new();
        for _ in 0..operations {
            times.push(take_over(store, size).await.as_secs_f64() * 1e6);
        }
        Spread::of(times).median
    });
    let rounds = rounds.await;
    for (size, own) in SIZES.iter().zip(&rounds) {
        let ratio = Spread::of_ratios(own, &rounds[0]).median;
        println!("{name:<9} {size:>12} {:>9.0} {ratio:>6.2}", Spread::of(own.clone()).median);
    }
}

/// Abandons a new operation, and returns how long the next claim takes.
async fn take_over(store: &impl KeyStore, size: usize) -> Duration {
    let id = KeyId::new(Scope::new(1).expect("a scope"), Uuid::new_v4().to_string().parse().expect("a key"));
    // Postgres cannot compress random bytes.
    let data: Vec<u8> = std::iter::repeat_with(Uuid::new_v4).flat_map(Uuid::into_bytes).take(size).collect();
    let stored = (size > 0).then(|| StoredRequest::new("POST /charges", data).expect("a request"));
    let claim = async || {
        let same = Fingerprint::of("charge").finish();
        let mut request =
            ClaimRequest::new(id.clone(), same, Policy::LEASE, Policy::RETENTION).expect("valid");
        request.request.clone_from(&stored);
        let begun = Instant::now();
        let outcome = store.claim(&request).await.expect("an outcome");
        let ClaimOutcome::Claimed(claim) = outcome else { panic!("the key is not free") };
        (claim, begun.elapsed())
    };
    store.renew(&claim().await.0, Duration::ZERO).await.expect("the lease is released");
    claim().await.1
}
