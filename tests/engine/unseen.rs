//! Resent requests after a failover that lost the last writes.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use idem::{
    Engine, KeyStore, MemoryStore, Operation, Policy, StoredResponse,
    admin::{Admin, Decision, Doubt},
    conformance::Call,
    engine::{Answer, ProviderKey},
    error::{StoreError, StoreErrorKind},
    store::{Claim, RecoveryPoint, Repeat},
};
use idem_test_helpers::{Hook, Hooked};

use crate::{
    gateway::{Does, Gateway, KEYED, ONCE},
    rig::{LEASE, Ran, Rig, answer, decided, executed, id, pay, resumable, same},
};

/// A primary whose standby gets the claim and so many checkpoints.
#[derive(Debug)]
struct Ahead {
    standby: MemoryStore,
    checkpoints: u64,
}

#[async_trait]
impl Hook for Ahead {
    fn store(&self) -> &dyn Admin {
        &self.standby
    }
    async fn checkpoint(
        &self,
        claim: &Claim,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), StoreError> {
        if point.checkpoint() > self.checkpoints {
            return Ok(());
        }
        self.standby.checkpoint(claim, point, repeat).await
    }
    async fn renew(&self, _: &Claim, _: Duration) -> Result<(), StoreError> {
        Ok(())
    }
    async fn complete(&self, _: &Claim, _: &StoredResponse, _: Duration) -> Result<(), StoreError> {
        Ok(())
    }
    async fn release(&self, _: &Claim, _: Duration) -> Result<(), StoreError> {
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Work {
    Whole,
    Effects,
    Batch,
}

struct Story {
    rig: Rig,
    work: Work,
    gateway: Gateway,
    starts: Arc<AtomicUsize>,
}

impl Story {
    fn of(work: Work) -> Self {
        Self { rig: Rig::new(), work, gateway: Gateway::default(), starts: Arc::default() }
    }

    fn calls(&self) -> usize {
        self.gateway.calls().len() + self.starts.load(Ordering::SeqCst)
    }

    async fn run(&self, engine: &Engine, resent: bool, does: Does) -> Ran {
        let (work, gateway, starts) = (self.work, self.gateway.clone(), Arc::clone(&self.starts));
        let work = async move |mut op: Operation| {
            let call = |key: ProviderKey| std::future::ready(gateway.call(&key, does));
            match work {
                Work::Whole => {
                    op.at_most_once().await?;
                    starts.fetch_add(1, Ordering::SeqCst);
                }
                Work::Effects => {
                    op.effect("a", ONCE, call).await?;
                    op.effect("keyed", KEYED, async |_| Ok(())).await?;
                    op.effect("b", ONCE, call).await?;
                }
                Work::Batch => {
                    op.effects([("a", ()), ("b", ()), ("c", ())], ONCE, 2, |(), key| call(key)).await?;
                }
            }
            pay(op).await
        };
        engine.prepare(id(), same(), &resumable().policy).resent(resent).run(work).await
    }

    async fn run_and_lose(&self, checkpoints: u64, does: Does) {
        let primary = Engine::new(Hooked(Ahead { standby: self.rig.store.clone(), checkpoints }));
        let ran = self.run(&primary, false, does).await;
        assert!(does == Does::Refuses || executed(&ran, "paid"), "{ran:?}");
        self.rig.clock.advance(LEASE);
    }

    async fn retry(&self) -> Ran {
        self.run(&self.rig.engine, true, Does::Charges).await
    }

    async fn decide(&self, decision: Decision) {
        let seen = self.rig.record().await;
        self.rig
            .store
            .resolve(&seen, &decision, &decided(), Policy::RETENTION)
            .await
            .expect("it is in doubt");
    }

    /// Retries to the end, with an operator who asks the provider. Returns the number of decisions.
    async fn finish(&self) -> usize {
        let mut decisions = 0;
        for _ in 0..8 {
            match self.retry().await {
                Ok(Answer::Executed(_) | Answer::Replayed(_)) => return decisions,
                Ok(Answer::InDoubt { .. }) => decisions += 1,
                _ => continue,
            }
            if self.work == Work::Whole {
                self.decide(Decision::Complete(answer(201, "paid"))).await;
                continue;
            }
            let seen = self.rig.record().await;
            let mut doubt = Doubt::of(&seen).expect("an effect is open");
            for name in doubt.open() {
                let is_done = self.gateway.calls().contains(&doubt.provider_key(&name).hex());
                let found =
                    if is_done { doubt.happened(&name, "found") } else { doubt.did_not_happen(&name) };
                doubt = found.expect("it is open");
            }
            self.decide(doubt.resume().expect("all are settled")).await;
        }
        panic!("the operation does not end");
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_done_twice_whichever_writes_are_lost() {
    for (work, calls) in [(Work::Whole, 1), (Work::Effects, 2), (Work::Batch, 3)] {
        for kept in 0..=6 {
            let story = Story::of(work);
            story.run_and_lose(kept, Does::Charges).await;
            story.finish().await;
            assert_eq!(story.calls(), calls, "{work:?} with {kept} checkpoints");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn effects_that_were_not_done_are_called_after_their_decision() {
    for (work, decisions, calls) in [(Work::Effects, 2, 2), (Work::Batch, 1, 3)] {
        let story = Story::of(work);
        story.run_and_lose(0, Does::Refuses).await;
        assert_eq!((story.finish().await, story.calls()), (decisions, calls), "{work:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_the_provider_refused_needs_no_decision() {
    let story = Story::of(Work::Effects);
    assert!(story.run(&story.rig.engine, false, Does::Refuses).await.is_err());
    let _ = story.retry().await;
    assert_eq!(story.calls(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_doubt_that_cannot_be_written_comes_again() {
    for (work, calls) in [(Work::Whole, 1), (Work::Effects, 2), (Work::Batch, 3)] {
        for failures in 1..=3 {
            let story = Story::of(work);
            story.run_and_lose(0, Does::Charges).await;
            for _ in 0..failures {
                story.rig.faulty.fail(Call::Checkpoint, StoreErrorKind::Invalid);
            }
            story.finish().await;
            assert_eq!(story.calls(), calls, "{work:?} after {failures} failures");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_decision_does_not_cover_the_attempt_after_it() {
    let story = Story::of(Work::Whole);
    assert_matches!(story.retry().await, Ok(Answer::InProgress { .. }));
    story.decide(Decision::NotDone).await;
    story.run_and_lose(0, Does::Charges).await;
    assert_eq!((story.finish().await, story.calls()), (1, 1));
}
