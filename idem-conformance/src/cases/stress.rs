//! Many calls in a short time, for the mistakes of a store that does its own locking.
//!
//! Each case is bounded by rounds and by time, so a slow store makes fewer rounds and never fails for its
//! speed. A store with a cache may answer `InProgress` at any time here: see [`Window::may_be_stale`].
//!
//! [`Window::may_be_stale`]: crate::judge::Window::may_be_stale

mod contention;
mod drops;
mod reads;

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use bytes::Bytes;
use idem_core::{
    KeyId,
    admin::Admin,
    error::StoreErrorKind,
    store::{ClaimRequest, StoredRequest},
};
use tokio::task::JoinSet;

pub(super) use contention::{stress_of_claims_has_one_owner_at_a_time, stress_of_renewals_loses_none};
pub(super) use drops::stress_of_dropped_writes_overwrites_no_later_one;
pub(super) use reads::stress_of_reads_sees_only_whole_writes;

use crate::{
    bench::{Bench, Deadline, request_with},
    linear, lockstep,
    trail::{TRAIL, Trail},
};

pub(super) async fn stress_of_random_calls_follows_the_state_functions(mut bench: Bench) {
    for seed in bench.rounds_until(30, Deadline::after(Duration::from_millis(1500))) {
        if seed > 0 {
            bench = bench.emptied().await;
        }
        if let Err(why) = lockstep::on_bench(&bench, seed as u64, 40).await {
            panic!("{why}");
        }
    }
}

pub(super) async fn stress_of_random_callers_has_an_order(bench: &Bench) {
    for seed in bench.rounds_until(linear::SHARE, Deadline::after(Duration::from_secs(1))) {
        if let Err(unexplained) = linear::on_bench(bench, seed as u64).await {
            panic!("{unexplained}");
        }
    }
}

/// Runs each caller in a task of its own, on both handles in turn. Each gets its number and its handle.
fn spawn<F>(bench: &Bench, callers: usize, caller: impl Fn(usize, Arc<dyn Admin>) -> F) -> JoinSet<F::Output>
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    let handles = [&bench.store, &bench.other].into_iter().cycle();
    let callers = handles.take(callers).enumerate().map(|(number, store)| caller(number, Arc::clone(store)));
    callers.map(|caller| TRAIL.scope(Trail::current(), caller)).collect()
}

/// A claim that stores a request of this size.
fn large_request(id: &KeyId, bytes: usize) -> Arc<ClaimRequest> {
    request_with(id, StoredRequest::new("charges", padding(bytes)).expect("a valid request"))
}

/// A large record keeps a write busy for longer, so that other calls meet it more often.
fn padding(bytes: usize) -> Bytes {
    static PADDING: LazyLock<Bytes> = LazyLock::new(|| vec![b'x'; 1_000_000].into());
    PADDING.slice(..bytes)
}

/// Whether a right store may give this error under load, for example after a short lock timeout.
fn is_overload(kind: StoreErrorKind) -> bool {
    matches!(kind, StoreErrorKind::Unavailable | StoreErrorKind::Unknown)
}
