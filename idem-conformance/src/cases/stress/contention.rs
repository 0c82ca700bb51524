//! Writes to one key that follow each other without a pause, so that callers always wait for its lock.

use std::{
    collections::HashSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use idem_core::{
    KeyId,
    admin::Admin,
    error::StoreErrorKind,
    store::{Claim, ClaimOutcome, Fence},
};
use tokio::task::yield_now;

use super::{is_overload, large_request, spawn};
use crate::{
    bench::{Bench, Deadline, LEASE, RETENTION},
    panics::lock,
    step::{Reply, Step},
};

const CALLERS: usize = 8;
/// Of each caller in a round.
const CALLS: usize = 40;
const ROUNDS: usize = 60;
/// Of the stored request, in bytes.
const SIZE: usize = 100_000;
const CAUSE: &str = "can two writes hold the key's lock at once? That happens if a lock is deleted or replaced \
    while others wait for it, if it is freed twice, if a waiter goes on without it, or if a swap is not checked.";

/// How an owner gives its key to the next one.
#[derive(Clone, Copy, Debug)]
enum Handover {
    Retry,
    Takeover,
    /// The key begins anew. Some stores delete its lock with its record.
    Sweep,
}

pub(in crate::cases) async fn stress_of_claims_has_one_owner_at_a_time(bench: &Bench) {
    let deadline = Deadline::after(Duration::from_millis(1500));
    // Only few sweeps get the key before a claim does.
    let handovers = [Handover::Retry, Handover::Sweep, Handover::Takeover, Handover::Sweep, Handover::Sweep];
    for round in bench.rounds_until(ROUNDS, deadline) {
        let (id, handover, given) = (bench.id(), handovers[round % handovers.len()], Arc::default());
        let caller = |_, store| contend(store, id.clone(), handover, Arc::clone(&given), deadline);
        for verdict in spawn(bench, CALLERS, caller).join_all().await {
            if let Err(seen) = verdict {
                panic!(
                    "while {CALLERS} callers pass one key on by {handover:?}, {seen}\n  likely cause: {CAUSE}"
                );
            }
        }
    }
}

async fn contend(
    store: Arc<dyn Admin>,
    id: KeyId,
    handover: Handover,
    given: Arc<Mutex<HashSet<Fence>>>,
    deadline: Deadline,
) -> Result<(), String> {
    for _ in deadline.rounds(CALLS) {
        // A store that never waits would leave the thread to one caller.
        yield_now().await;
        let owner = match Step::Claim(large_request(&id, SIZE)).call(&*store).await {
            Reply::Claim(Ok(ClaimOutcome::Claimed(claim))) => Arc::new(claim),
            Reply::Claim(Ok(ClaimOutcome::InProgress { .. })) => continue,
            Reply::Claim(Err(kind)) if is_overload(kind) => continue,
            other => return Err(format!("a claim was answered with {other:?}")),
        };
        if !lock(&given).insert(owner.fence()) {
            return Err(format!("two claims got the same fence, {:?}", owner.fence()));
        }
        hand_over(&*store, owner, handover).await?;
    }
    Ok(())
}

async fn hand_over(store: &dyn Admin, owner: Arc<Claim>, handover: Handover) -> Result<(), String> {
    let (id, fence) = (owner.id().clone(), owner.fence());
    let steps = match handover {
        Handover::Retry => vec![Step::Release(owner, RETENTION)],
        Handover::Takeover => vec![Step::Renew(owner, Duration::ZERO)],
        Handover::Sweep => vec![Step::Release(owner, Duration::ZERO), Step::Sweep(id)],
    };
    for step in steps {
        match step.insist(store).await.error() {
            Some(StoreErrorKind::ClaimLost) => {
                return Err(format!("{fence:?} has lost the key within its lease"));
            }
            Some(kind) if !is_overload(kind) => return Err(format!("{:?} failed: {kind:?}", step.method())),
            Some(_) | None => {}
        }
    }
    Ok(())
}

pub(in crate::cases) async fn stress_of_renewals_loses_none(bench: &Bench) {
    let deadline = Deadline::after(Duration::from_secs(1));
    for _ in bench.rounds_until(ROUNDS, deadline) {
        let id = bench.id();
        let owner = bench.take_by(&large_request(&id, SIZE)).await;
        let renewals = spawn(bench, CALLERS, |_, store| renew(store, Arc::clone(&owner), deadline));
        let errors = renewals.join_all().await.concat();
        let refusal = errors.iter().flatten().find(|kind| !is_overload(**kind));
        assert_eq!(refusal, None, "a renewal failed beside other renewals\n  likely cause: {CAUSE}");

        let confirmed = errors.iter().filter(|error| error.is_none()).count() as u64;
        let stored = bench.record(&id).await.expect("there is a record").version - 1;
        assert!(
            stored >= confirmed,
            "{confirmed} renewals returned `Ok`, and the version has counted {stored}\n  likely cause: {CAUSE}"
        );
    }
}

/// Returns the error of each renewal, if it has one.
async fn renew(store: Arc<dyn Admin>, owner: Arc<Claim>, deadline: Deadline) -> Vec<Option<StoreErrorKind>> {
    let mut errors = Vec::new();
    for _ in deadline.rounds(CALLS) {
        yield_now().await;
        errors.push(Step::Renew(Arc::clone(&owner), LEASE).call(&*store).await.error());
    }
    errors
}
