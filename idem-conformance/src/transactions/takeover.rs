//! A second owner comes before or during the transaction of the first.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use idem_core::{
    Operation, Policy,
    engine::Answer,
    store::{Claim, ClaimOutcome, Origin},
};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use super::{Place, Play, Ran, Stage, Transactions, executed, fingerprint, key, run};
use crate::{bench::request_of, trail::Trail};

/// How long a transaction stays open for a rival, who may be waiting for its lock. On a slow machine the rival
/// comes too late, which fails no store.
const MOMENT: Duration = Duration::from_millis(500);
const STALL: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Successor {
    Finished,
    /// Only the token differs.
    StillWorking,
    /// Only the operation id differs.
    OfANewOperation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LeaseEnds {
    BeforeBegin,
    AfterBegin,
}

pub(super) async fn transaction_of_a_replaced_owner_is_lost(stage: &Stage<impl Transactions>) {
    stage.left_behind(Place::Transaction).await;
}

pub(super) async fn step_of_a_replaced_owner_is_lost(stage: &Stage<impl Transactions>) {
    stage.left_behind(Place::Step).await;
}

pub(super) async fn transaction_outlasts_its_lease(stage: &Stage<impl Transactions>) {
    stage.contested(Place::Transaction, LeaseEnds::AfterBegin, MOMENT).await;
    stage.contested(Place::Transaction, LeaseEnds::BeforeBegin, MOMENT).await;
}

pub(super) async fn step_outlasts_its_lease(stage: &Stage<impl Transactions>) {
    stage.contested(Place::Step, LeaseEnds::AfterBegin, MOMENT).await;
    stage.contested(Place::Step, LeaseEnds::BeforeBegin, MOMENT).await;
}

pub(super) async fn transaction_that_stalls_frees_the_key(stage: &Stage<impl Transactions>) {
    if !stage.harness.limits_stalls() {
        return Trail::current().say("skipped, since `Transactions::limits_stalls` is false");
    }
    for place in [Place::Transaction, Place::Step] {
        let held = stage.contested(place, LeaseEnds::BeforeBegin, STALL).await;
        assert!(!held, "a stalled owner holds the key {STALL:?} after its lease: limit its idle time");
    }
}

impl<H: Transactions> Stage<H> {
    /// A run that waits for `first` between its claim and its play.
    async fn play_after(&self, first: impl Future<Output = ()> + Send, place: Place, play: Play) -> Ran {
        let (claimed, wait) = oneshot::channel();
        let (go, told) = oneshot::channel();
        let harness = Arc::clone(&self.harness);
        let late = run(&self.engine, async move |operation: Operation| {
            let _ = claimed.send(());
            told.await?;
            place.play(harness, operation, play).await
        });
        let between = async {
            wait.await.expect("it is claimed");
            first.await;
            go.send(()).expect("the work waits");
        };
        tokio::join!(late, between).0
    }

    async fn left_behind(&self, place: Place) {
        let another = self.another().await;
        // In this order, the owner who meets a new operation has token 1 too.
        for successor in [Successor::Finished, Successor::OfANewOperation, Successor::StillWorking] {
            Trail::current().input(&format!("the successor is {successor:?}"));
            let mut before = None;
            let replace = async {
                self.harness.elapse(Policy::LEASE).await;
                if successor != Successor::StillWorking {
                    let ran = another.tx(Play::through()).await;
                    assert!(executed(&ran), "the next owner: {ran:?}");
                }
                if successor != Successor::Finished {
                    self.harness.elapse(2 * Policy::RETENTION).await;
                    let claimed = self.harness.store().claim(&request_of(&key(), fingerprint())).await;
                    assert!(matches!(claimed, Ok(ClaimOutcome::Claimed(_))), "the next owner: {claimed:?}");
                }
                before = Some(self.harness.written().await);
            };
            let late = self.play_after(Box::pin(replace), place, Play::through()).await;
            assert_eq!(Some(self.harness.written().await), before, "a former owner has passed the fence");
            assert!(matches!(late, Ok(Answer::InProgress { .. })), "{late:?}");
            self.harness.elapse(2 * Policy::RETENTION).await;
        }
    }

    /// Keeps a transaction open until a rival has ended the operation, for at most `patience`. Returns whether
    /// the rival was held off for so long. Either of them may win.
    #[expect(clippy::disallowed_methods, reason = "a server ends a transaction in real time")]
    async fn contested(&self, place: Place, ends: LeaseEnds, patience: Duration) -> bool {
        Trail::current().input(&format!("a {place:?} whose lease ends {ends:?}"));
        let (another, before) = (self.another().await, self.counts().await);
        let (begun, has_begun) = oneshot::channel();
        let (won, has_won) = oneshot::channel::<()>();
        let (held, has_held) = oneshot::channel();
        let play = Play::meanwhile(async move {
            let _ = begun.send(());
            let _ = held.send(timeout(patience, has_won).await.is_err());
        });
        let (other, owner) = (self.harness.second().await, OnceLock::new());
        let before_begin = async {
            if ends == LeaseEnds::BeforeBegin {
                return self.harness.elapse(Policy::LEASE).await;
            }
            let record = self.record().await;
            owner.get_or_init(|| Claim::new(key(), record.fence(), record.fingerprint, Origin::New));
        };
        let rival = async {
            let _ = has_begun.await;
            // Not `elapse`, which need not be atomic and could undo the commit. The owner's lock may refuse this.
            if let Some(owner) = owner.get() {
                let _ = other.renew(owner, Duration::ZERO).await;
            }
            while !won.is_closed() && !executed(&another.play(place, Play::through()).await) {
                sleep(MOMENT / 10).await;
            }
            drop(won);
        };
        let _ = tokio::join!(self.play_after(before_begin, place, play), rival);
        self.ends_once(place, before, "lock the record, or roll back if the last write misses the fence")
            .await;
        has_held.await == Ok(true)
    }
}
