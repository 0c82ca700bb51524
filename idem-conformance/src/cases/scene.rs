//! Records, each with a call that changes it. Other cases lose, delay or drop these calls.

use std::sync::Arc;

use idem_core::{
    KeyId,
    admin::Decision,
    store::{Claim, ClaimRequest, Record, Repeat},
};

use crate::{
    bench::{Bench, LEASE, MARGIN, RETENTION, answer, point, request},
    step::Step,
};

/// A call that changes its record.
#[derive(Clone, Copy, Debug)]
pub(super) enum Scene {
    /// A claim of a free key.
    First,
    /// A claim of an expired record.
    Expired,
    /// A claim of a released record.
    Retry,
    /// A claim of a record whose lease is over.
    Takeover,
    /// A claim that is sent again.
    Again,
    Renewal,
    ReleaseLease,
    Mark,
    Completion,
    Release,
    /// The three decisions on an operation in doubt.
    Completed,
    Failed,
    Resumed,
    Sweep,
}

impl Scene {
    /// All scenes with a call on one key.
    pub(super) const OF_ONE_KEY: [Self; 13] = [
        Self::First,
        Self::Expired,
        Self::Retry,
        Self::Takeover,
        Self::Again,
        Self::Renewal,
        Self::ReleaseLease,
        Self::Mark,
        Self::Completion,
        Self::Release,
        Self::Completed,
        Self::Failed,
        Self::Resumed,
    ];
}

/// Makes the record and returns the call.
pub(super) async fn arrange(bench: &Bench, scene: Scene) -> Step {
    arrange_at(bench, scene, bench.id()).await
}

/// Makes the record at a free key.
pub(super) async fn arrange_at(bench: &Bench, scene: Scene, id: KeyId) -> Step {
    let first = request(&id);
    if matches!(scene, Scene::First) {
        return Step::Claim(first);
    }
    let owner = bench.take_by(&first).await;
    match scene {
        Scene::Expired | Scene::Sweep => {
            bench.complete(&owner, &answer("old")).await.expect("complete");
            bench.elapse(RETENTION + LEASE + MARGIN).await;
        }
        Scene::Retry => bench.release(&owner).await.expect("release"),
        Scene::Takeover => bench.release_lease(&owner).await,
        Scene::Completed | Scene::Failed | Scene::Resumed => bench.leave_in_doubt(&owner).await,
        _ => {}
    }
    let decide = async |decision| {
        let seen = bench.record(&id).await.expect("there is a record");
        Step::Resolve(Box::new(seen), decision, RETENTION)
    };
    match scene {
        Scene::First | Scene::Expired | Scene::Retry | Scene::Takeover => Step::Claim(request(&id)),
        Scene::Again => Step::Claim(first),
        Scene::Renewal => Step::Renew(owner, LEASE * 2),
        Scene::ReleaseLease => Step::Renew(owner, std::time::Duration::ZERO),
        Scene::Mark => Step::Checkpoint(owner, point(1, "charging"), Repeat::Never),
        Scene::Completion => Step::Complete(owner, answer("done"), RETENTION),
        Scene::Release => Step::Release(owner, RETENTION),
        Scene::Completed => decide(Decision::Complete(answer("charged"))).await,
        Scene::Failed => decide(Decision::NotDone).await,
        Scene::Resumed => decide(Decision::Resume(point(2, "charged"))).await,
        Scene::Sweep => Step::Sweep(id),
    }
}

/// Completes `count` fresh keys with this text.
pub(super) async fn completed(bench: &Bench, count: usize, text: &str) -> Vec<KeyId> {
    let mut ids = Vec::new();
    for _ in 0..count {
        let (id, _) = bench.completed(text).await;
        ids.push(id);
    }
    ids
}

/// An operation in doubt.
pub(super) struct Doubt {
    pub(super) id: KeyId,
    pub(super) request: Arc<ClaimRequest>,
    pub(super) owner: Arc<Claim>,
    pub(super) seen: Record,
}

pub(super) async fn doubt(bench: &Bench) -> Doubt {
    let (id, request, owner) = bench.fresh_with_request().await;
    bench.leave_in_doubt(&owner).await;
    let seen = bench.record(&id).await.expect("there is a record");
    Doubt { id, request, owner, seen }
}

pub(super) fn decisions() -> [Decision; 3] {
    [Decision::Complete(answer("charged")), Decision::NotDone, Decision::Resume(point(2, "charged"))]
}

/// Cases that run the same check for each of their scenes.
macro_rules! each_of_these {
    ($act:ident $($case:ident [$($scene:ident)+])+) => {
        $(pub(super) async fn $case(bench: &Bench) {
            $($act(bench, Scene::$scene).await;)+
        })+
    };
}
pub(super) use each_of_these;
