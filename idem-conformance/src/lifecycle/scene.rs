//! One scope with a record in every state.

use std::{sync::Arc, time::Duration};

use idem_core::{
    Effect, Engine, Fault, KeyId, Operation, Policy,
    admin::{Admin, Decided, Decision},
    store::{Claim, ClaimOutcome, Record, RecoveryPoint, Repeat},
};

use crate::{
    Harness,
    bench::{RETENTION, answer, asked, body, key, point, request_with},
};

/// The first six have ended, and the key `missing` has no record.
const NAMES: [&str; 11] = [
    "freed",
    "not done",
    "settled",
    "called",
    "done",
    "long",
    "running",
    "abandoned",
    "in doubt",
    "resumed",
    "missing",
];
pub(super) const ENDED: u64 = 6;

pub(crate) struct Scene {
    pub(super) second: Arc<dyn Admin>,
    ids: [KeyId; NAMES.len()],
}

impl Scene {
    pub(crate) async fn of(harness: &impl Harness, scope: &str) -> Self {
        let (store, ids) = (harness.store(), NAMES.map(|name| key(scope, name)));
        let [freed, not_done, settled, called, done, long, running, abandoned, in_doubt, resumed, _] = &ids;
        store.release(&claim(&*store, freed).await, Duration::ZERO).await.expect("a release");
        for (id, is_refused) in [(not_done, true), (called, false)] {
            let work = async move |mut op: Operation| {
                let fault = if is_refused { Fault::NotDone } else { Fault::Unknown };
                op.effect("call", Effect::repeatable(), async |_| Err::<(), _>(fault("down".into()))).await?;
                op.complete(answer("never")).await
            };
            let engine = Engine::new(Arc::clone(&store));
            let run = engine.prepare(id.clone(), body("first"), &Policy::default().retention(RETENTION));
            run.store_request(asked("route", b"request")).run(work).await.expect_err("the call fails");
        }
        complete(&*store, done, "done").await;

        let owner = claim(&*store, long).await;
        let data = vec![b'x'; store.max_recovery_data().min(RecoveryPoint::MAX_DATA + 1)];
        let journal = RecoveryPoint::long(1, "long", data).expect("within the limit");
        store.checkpoint(&owner, &journal, Repeat::Always).await.expect("a checkpoint");
        store.complete(&owner, &answer("long"), RETENTION).await.expect("it ends");

        drop(claim(&*store, running).await);
        let left = [
            (abandoned, Repeat::Until(1000 * RETENTION)),
            (in_doubt, Repeat::Never),
            (settled, Repeat::Never),
            (resumed, Repeat::Never),
        ];
        for (id, repeat) in left {
            let owner = claim(&*store, id).await;
            store.checkpoint(&owner, &point(1, "mark"), repeat).await.expect("a mark");
            store.renew(&owner, Duration::ZERO).await.expect("the lease ends");
        }
        decide(&*store, settled, |_| Decision::NotDone).await;
        settle(&*store, resumed).await;
        settle(&*store, resumed).await;
        Self { second: harness.second().await, ids }
    }

    pub(crate) async fn find(&self, id: &KeyId) -> Option<Record> {
        self.second.find(id).await.expect("a read")
    }

    pub(super) async fn records(&self) -> Vec<Record> {
        let mut records = Vec::new();
        for id in &self.ids {
            records.extend(self.find(id).await);
        }
        records
    }

    /// Counts the decisions: one about an ended operation, and two about an open one.
    pub(super) async fn decisions(&self) -> usize {
        let mut count = 0;
        for id in &self.ids {
            count += self.second.decisions(id).await.expect("a read").len();
        }
        count
    }
}

async fn claim(store: &dyn Admin, id: &KeyId) -> Claim {
    let outcome = store.claim(&request_with(id, asked("route", b"request"))).await;
    let Ok(ClaimOutcome::Claimed(claim)) = outcome else { panic!("the key is not free: {outcome:?}") };
    claim
}

pub(super) async fn complete(store: &dyn Admin, id: &KeyId, text: &str) {
    let claim = claim(store, id).await;
    store.checkpoint(&claim, &point(1, "result"), Repeat::Always).await.expect("a checkpoint");
    store.complete(&claim, &answer(text), RETENTION).await.expect("it ends");
}

/// Makes a decision that leaves the operation open.
pub(super) async fn settle(store: &dyn Admin, id: &KeyId) {
    decide(store, id, |seen| Decision::Resume(point(seen.checkpoint + 1, "settled"))).await;
}

async fn decide(store: &dyn Admin, id: &KeyId, decision: fn(&Record) -> Decision) {
    let seen = store.find(id).await.expect("a read").expect("a record");
    let decided = Decided::new("the suite", format!("version {}", seen.version)).expect("valid");
    store.resolve(&seen, &decision(&seen), &decided, RETENTION).await.expect("a decision");
}
