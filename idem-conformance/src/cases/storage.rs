//! The layer that the author of a store writes: names, pages, indexes, swaps, times, sizes and damage.
//!
//! A store on the state functions gets the rules right, and can still get this layer wrong. Most of these
//! cases call the store directly, because [`Bench::step`] adds six calls and two records to each call. Within
//! the time limit, a slow machine can hide a mistake from them, but cannot fail a right store.

pub(super) mod damage;
pub(super) mod indexes;
pub(super) mod log;
pub(super) mod names;
pub(super) mod pages;
pub(super) mod pauses;
pub(super) mod sizes;
pub(super) mod times;

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use idem_core::{
    KeyId, StoredResponse,
    admin::{Admin, Stuck},
    error::{StoreError, StoreErrorKind},
    store::{Claim, ClaimOutcome, ClaimRequest, Record},
};
use tokio::time::sleep;

use crate::{
    bench::{Bench, RETENTION},
    trail::{Trail, shown},
};

/// The limit with which a worker lists and sweeps.
pub(super) const LIMIT: u32 = 1000;

/// Repeats a call after `Unavailable` or `Unknown`, for longer than any case holds a lock.
#[expect(clippy::disallowed_methods, reason = "a store may refuse at once while a row is locked")]
pub(super) async fn insist<T, F>(call: impl Fn() -> F) -> Result<T, StoreErrorKind>
where
    F: Future<Output = Result<T, StoreError>>,
{
    let mut repeats = 0;
    loop {
        let kind = match call().await {
            Ok(answer) => return Ok(answer),
            Err(error) => {
                Trail::current().error(&error);
                error.kind()
            }
        };
        if repeats == 50 || !matches!(kind, StoreErrorKind::Unavailable | StoreErrorKind::Unknown) {
            return Err(kind);
        }
        repeats += 1;
        sleep(Duration::from_millis(100)).await;
    }
}

/// Makes eight calls at a time: enough for a store with high latency, and few enough for a small pool.
pub(super) async fn several<F: Future>(calls: Vec<F>) -> Vec<F::Output> {
    stream::iter(calls).buffered(8).collect().await
}

fn named(id: &KeyId) -> String {
    format!("the key {} in the scope {}", shown(id.key().as_str()), shown(id.scope().as_str()))
}

/// Claims a key that was never used.
pub(super) async fn take(store: &dyn Admin, request: &ClaimRequest) -> Claim {
    match insist(|| store.claim(request)).await {
        Ok(ClaimOutcome::Claimed(claim)) => claim,
        other => panic!(
            "{} is free, and was answered with {other:?}: are scope and key joined by a separator, or cleaned as a path?",
            named(&request.id)
        ),
    }
}

async fn complete(store: &dyn Admin, owner: &Claim, response: &StoredResponse) {
    insist(|| store.complete(owner, response, RETENTION)).await.expect("the owner completes");
}

pub(super) async fn find(bench: &Bench, id: &KeyId) -> Option<Record> {
    insist(|| bench.other.find(id)).await.expect("find answers")
}

async fn find_all(bench: &Bench, ids: &[KeyId]) -> Vec<Option<Record>> {
    several(ids.iter().map(|id| find(bench, id)).collect()).await
}

async fn stuck(bench: &Bench, limit: u32) -> Vec<Stuck> {
    insist(|| bench.other.stuck(limit)).await.expect("stuck answers")
}

/// Sweeps until 20 sweeps in a row delete nothing, and returns the count. The contract allows short batches,
/// and a store that keeps a cursor may meet pages without an expired record.
async fn sweep_all(bench: &Bench) -> u64 {
    try_sweep_all(bench).await.expect("`sweep` fails")
}

async fn try_sweep_all(bench: &Bench) -> Result<u64, StoreError> {
    let mut swept = 0;
    let mut empty = 0;
    for _ in 0..LIMIT {
        let count = bench.store.sweep(LIMIT).await?;
        swept += count;
        empty = if count == 0 { empty + 1 } else { 0 };
        if empty == 20 {
            break;
        }
    }
    Ok(swept)
}
