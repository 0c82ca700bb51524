//! A fresh store for one case. Each call is checked as it is made.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use idem_core::{
    Fingerprint, KeyId, Scope, StoredResponse,
    admin::{Admin, Decision},
    error::StoreErrorKind,
    fingerprint::Fingerprints,
    store::{Claim, ClaimOutcome, ClaimRequest, MAX_SPAN, Record, RecoveryPoint, Repeat, StoredRequest},
};
use tokio::{sync::Barrier, task::JoinSet, time::Instant};

use crate::{
    Harness,
    judge::{Window, explain, objections},
    show,
    step::{Reply, Step},
    trail::{TRAIL, Trail},
};

/// A case that takes longer than this counts as stuck, for example because a lock is never released.
pub(crate) const PATIENCE: Duration = Duration::from_mins(2);
/// A slow machine needs far less than this for a case, so only `elapse` ends a lease.
pub(crate) const LEASE: Duration = Duration::from_mins(10);
pub(crate) const RETENTION: Duration = Duration::from_hours(24);
/// Much more than zero, and far less than a lease.
pub(crate) const MARGIN: Duration = Duration::from_mins(1);
/// No store polls a call more often than this before it answers. If a store does, only the first polls are tried.
pub(crate) const MOST_POLLS: usize = 40;

pub(crate) const LOST: Result<(), StoreErrorKind> = Err(StoreErrorKind::ClaimLost);
pub(crate) const INVALID: Result<(), StoreErrorKind> = Err(StoreErrorKind::Invalid);

pub(crate) const OVERLAP: &str = "these calls ran at the same time. Does each write read the record and then the clock, and store \
    its result, under one lock or one checked swap? `SELECT … FOR UPDATE` locks nothing for a new key, which has no \
    row yet. Is the record read again after a lost swap or a conflicting `INSERT`? Does a sweep check a record again \
    as it deletes it? Can an index or a cache be stale?";

/// The time at which a case stops repeating, so that a slow store gets fewer rounds instead of a failure.
#[derive(Clone, Copy)]
pub(crate) struct Deadline(Instant);

impl Deadline {
    pub(crate) fn after(time: Duration) -> Self {
        Self(Instant::now() + time)
    }

    /// Counts from 0 until `rounds` or the deadline. The first round is always made.
    pub(crate) fn rounds(self, rounds: usize) -> impl Iterator<Item = usize> {
        (0..rounds).take_while(move |round| *round == 0 || Instant::now() < self.0)
    }
}

/// The fixture of a case.
pub(crate) struct Bench {
    /// Makes the calls.
    pub(crate) store: Arc<dyn Admin>,
    /// Reads the records over another connection.
    pub(crate) other: Arc<dyn Admin>,
    pub(crate) has_real_clock: bool,
    hooks: Box<dyn Hooks>,
    /// Half of the time limit.
    deadline: Deadline,
    names: AtomicU64,
    rushes: AtomicU64,
    #[cfg(feature = "__test")]
    most_rounds: usize,
}

/// The part of a harness that is used after its start.
#[async_trait]
trait Hooks: Send + Sync {
    fn understatement(&self) -> Duration;
    async fn corrupt_record(&self, id: &KeyId) -> bool;
    async fn elapse(&self, by: Duration);
    async fn emptied(self: Box<Self>) -> Bench;
}

#[async_trait]
impl<H: Harness> Hooks for H {
    fn understatement(&self) -> Duration {
        Harness::understatement(self)
    }

    async fn corrupt_record(&self, id: &KeyId) -> bool {
        Harness::corrupt_record(self, id).await
    }

    async fn elapse(&self, by: Duration) {
        Harness::elapse(self, by).await;
    }

    async fn emptied(self: Box<Self>) -> Bench {
        Bench::on(Harness::emptied(*self).await).await
    }
}

impl Bench {
    pub(crate) async fn on<H: Harness>(harness: H) -> Self {
        Self {
            store: harness.store(),
            other: harness.second().await,
            has_real_clock: harness.has_real_clock(),
            hooks: Box::new(harness),
            deadline: Deadline::after(PATIENCE / 2),
            names: AtomicU64::new(0),
            rushes: AtomicU64::new(0),
            #[cfg(feature = "__test")]
            most_rounds: H::most_rounds(),
        }
    }

    /// The same store without its records.
    pub(crate) async fn emptied(self) -> Self {
        // An embedded database may refuse to open a file that is still open.
        drop((self.store, self.other));
        self.hooks.emptied().await
    }

    /// The rounds of a race, which is repeated so that the calls meet in many ways.
    pub(crate) fn rounds(&self, rounds: usize) -> impl Iterator<Item = usize> + use<> {
        self.rounds_until(rounds, self.deadline)
    }

    #[cfg_attr(
        not(feature = "__test"),
        expect(clippy::unused_self, reason = "only this workspace shortens races")
    )]
    pub(crate) fn rounds_until(
        &self,
        rounds: usize,
        deadline: Deadline,
    ) -> impl Iterator<Item = usize> + use<> {
        #[cfg(feature = "__test")]
        let rounds = rounds.min(self.most_rounds);
        deadline.rounds(rounds)
    }

    /// The numbers of polls after which a call is paused or dropped.
    pub(crate) fn polls(&self) -> impl Iterator<Item = usize> + use<> {
        let mut in_time = self.deadline.rounds(MOST_POLLS).map(|round| round + 1);
        let trail = Trail::current();
        (1..=MOST_POLLS).map_while(move |_| {
            // Unlike the rounds of a race, each number tries something else.
            in_time.next().or_else(|| {
                trail.say_cut_short();
                None
            })
        })
    }

    /// Damages a record. If the harness cannot, skips the case and returns `false`.
    pub(crate) async fn corrupt_record(&self, id: &KeyId) -> bool {
        let is_damaged = self.hooks.corrupt_record(id).await;
        if !is_damaged {
            Trail::current().skip("corrupt_record");
        }
        is_damaged
    }

    /// A key that was never used.
    pub(crate) fn id(&self) -> KeyId {
        let number = self.names.fetch_add(1, Ordering::Relaxed);
        key("conformance", &format!("key-{number}"))
    }

    pub(crate) async fn elapse(&self, by: Duration) {
        self.hooks.elapse(by).await;
    }

    /// Reads the store's clock: claims a key that is never used otherwise and returns the time of that claim. The key stays
    /// claimed for ten years, so no sweep and no list shows it.
    pub(crate) async fn now(&self) -> SystemTime {
        let number = self.names.fetch_add(1, Ordering::Relaxed);
        let id = key("the clock of conformance", &format!("{number}"));
        let request = ClaimRequest::new(id, body("clock"), MAX_SPAN, Duration::ZERO).expect("valid");
        let outcome = self.store.claim(&request).await.expect("the store claims a fresh key");
        assert!(matches!(outcome, ClaimOutcome::Claimed(_)), "a fresh key was answered with {outcome:?}");
        let record = self.record(&request.id).await;
        record.expect("another connection finds no record of a claim: was it left uncommitted?").claimed_at
    }

    /// The times that the store's clock can have shown since it showed `opened`.
    pub(crate) async fn window_since(&self, opened: SystemTime) -> Window {
        Window { before: opened, after: self.now().await, understated: self.understatement() }
    }

    pub(crate) fn understatement(&self) -> Duration {
        self.hooks.understatement()
    }

    /// The record as another connection sees it.
    pub(crate) async fn record(&self, id: &KeyId) -> Option<Record> {
        self.other.find(id).await.expect("find answers")
    }

    /// Makes one call and checks its answer and the record after it.
    pub(crate) async fn step(&self, step: Step) -> Reply {
        self.step_on(&self.store, step).await
    }

    /// As [`step`](Self::step), on another handle of the store.
    pub(crate) async fn step_on(&self, store: &Arc<dyn Admin>, step: Step) -> Reply {
        Trail::current().suspect(None);
        let before = self.record(step.id()).await;
        let opened = self.now().await;
        let reply = step.call(&**store).await;
        let window = self.window_since(opened).await;
        let after = self.record(step.id()).await;
        if let Err(why) = explain(before.as_ref(), &[(&step, Some(&reply))], after.as_ref(), window) {
            panic!("{why}\n  call: {step:?}\n  record before: {before:?}");
        }
        reply
    }

    /// Makes calls on one key at the same time, on both handles, and returns the answers in the order of `steps`.
    pub(crate) async fn rush(&self, steps: &[Step]) -> Vec<Reply> {
        Trail::current().suspect(Some(OVERLAP));
        let barrier = Arc::new(Barrier::new(steps.len()));
        let mut tasks = JoinSet::new();
        let mut runners: Vec<_> = steps.iter().cloned().enumerate().collect();
        // The last task at the barrier tends to start first, so every other race runs in reverse order.
        if self.rushes.fetch_add(1, Ordering::Relaxed) % 2 == 1 {
            runners.reverse();
        }
        for (number, step) in runners {
            let store = Arc::clone(if number % 2 == 0 { &self.store } else { &self.other });
            let barrier = Arc::clone(&barrier);
            tasks.spawn(TRAIL.scope(Trail::current(), async move {
                barrier.wait().await;
                (number, step.insist(&*store).await)
            }));
        }
        let mut replies = tasks.join_all().await;
        replies.sort_by_key(|(number, _)| *number);
        replies.into_iter().map(|(_, reply)| reply).collect()
    }

    /// Makes calls on one key at the same time. The answers and the record must match some order of the calls.
    pub(crate) async fn race(&self, steps: &[Step]) -> Vec<Reply> {
        let id = steps.first().expect("a race has runners").id();
        let before = self.record(id).await;
        let opened = self.now().await;
        let replies = self.rush(steps).await;
        let window = self.window_since(opened).await;
        let after = self.record(id).await;
        let seen: Vec<_> = steps.iter().zip(replies.iter().map(Some)).collect();
        let verdicts: Vec<_> = orders(seen)
            .iter()
            .map(|order| explain(before.as_ref(), order, after.as_ref(), window))
            .collect();
        let line = |(step, reply)| format!("\n    {} -> {}", show::step(step), show::reply(reply));
        assert!(
            verdicts.iter().any(Result::is_ok),
            "no order of the calls explains what was seen:{}\n  calls:{}\n  record before: {}\n  record after: {}",
            objections(&verdicts),
            steps.iter().zip(&replies).map(line).collect::<String>(),
            show::record(before.as_ref()),
            show::record(after.as_ref())
        );
        replies
    }
}

/// All orders of a few items.
fn orders<T: Clone>(things: Vec<T>) -> Vec<Vec<T>> {
    if things.len() < 2 {
        return vec![things];
    }
    (0..things.len())
        .flat_map(|first| {
            let mut rest = things.clone();
            let first = rest.remove(first);
            orders(rest).into_iter().map(move |mut order| {
                order.insert(0, first.clone());
                order
            })
        })
        .collect()
}

/// The usual calls. Each one is checked as it is made.
impl Bench {
    pub(crate) async fn claim(&self, request: &Arc<ClaimRequest>) -> Result<ClaimOutcome, StoreErrorKind> {
        match self.step(Step::Claim(Arc::clone(request))).await {
            Reply::Claim(reply) => reply,
            other => panic!("a claim was answered with {other:?}"),
        }
    }

    /// Claims with a new attempt id and the usual fingerprint, lease and retention.
    pub(crate) async fn ask(&self, id: &KeyId) -> ClaimOutcome {
        self.claim(&request(id)).await.expect("the store answers the claim")
    }

    /// A key that was never used, and its owner.
    pub(crate) async fn fresh(&self) -> (KeyId, Arc<Claim>) {
        let id = self.id();
        let owner = self.take(&id).await;
        (id, owner)
    }

    /// Like [`fresh`](Self::fresh), with the request, so that it can be sent again.
    pub(crate) async fn fresh_with_request(&self) -> (KeyId, Arc<ClaimRequest>, Arc<Claim>) {
        let id = self.id();
        let request = request(&id);
        let owner = self.take_by(&request).await;
        (id, request, owner)
    }

    /// A fresh key and its owner, after this time has passed for the whole store.
    pub(crate) async fn claimed_ago(&self, ago: Duration) -> (KeyId, Arc<Claim>) {
        let (id, owner) = self.fresh().await;
        self.elapse(ago).await;
        (id, owner)
    }

    /// A fresh key whose owner has released its lease.
    pub(crate) async fn abandoned(&self) -> (KeyId, Arc<Claim>) {
        let (id, owner) = self.fresh().await;
        self.release_lease(&owner).await;
        (id, owner)
    }

    /// A fresh key whose owner has released it for a retry.
    pub(crate) async fn released(&self) -> (KeyId, Arc<Claim>) {
        let (id, owner) = self.fresh().await;
        self.release(&owner).await.expect("release");
        (id, owner)
    }

    /// A fresh key whose owner has written this checkpoint.
    pub(crate) async fn checkpointed(&self, point: &RecoveryPoint, repeat: Repeat) -> (KeyId, Arc<Claim>) {
        let (id, owner) = self.fresh().await;
        self.checkpoint(&owner, point, repeat).await.expect("checkpoint");
        (id, owner)
    }

    /// A fresh key whose owner has written checkpoint 1, named `charging`.
    pub(crate) async fn charging(&self, repeat: Repeat) -> (KeyId, Arc<Claim>) {
        self.checkpointed(&point(1, "charging"), repeat).await
    }

    /// A fresh key whose owner has completed it with this text.
    pub(crate) async fn completed(&self, text: &str) -> (KeyId, Arc<Claim>) {
        let (id, owner) = self.fresh().await;
        self.complete(&owner, &answer(text)).await.expect("complete");
        (id, owner)
    }

    /// Claims a key that must be free to claim.
    pub(crate) async fn take(&self, id: &KeyId) -> Arc<Claim> {
        self.take_by(&request(id)).await
    }

    pub(crate) async fn take_by(&self, request: &Arc<ClaimRequest>) -> Arc<Claim> {
        match self.claim(request).await {
            Ok(ClaimOutcome::Claimed(claim)) => Arc::new(claim),
            other => panic!("a free key was answered with {other:?}: is it taken for another key?"),
        }
    }

    /// Releases the lease of `owner`, and returns the next owner of its key.
    pub(crate) async fn take_over(&self, owner: &Arc<Claim>) -> Arc<Claim> {
        self.release_lease(owner).await;
        self.take(owner.id()).await
    }

    pub(crate) async fn write(&self, step: Step) -> Result<(), StoreErrorKind> {
        match self.step(step).await {
            Reply::Write(reply) => reply,
            other => panic!("a write was answered with {other:?}"),
        }
    }

    pub(crate) async fn renew(&self, claim: &Arc<Claim>, lease: Duration) -> Result<(), StoreErrorKind> {
        self.write(Step::Renew(Arc::clone(claim), lease)).await
    }

    pub(crate) async fn checkpoint(
        &self,
        claim: &Arc<Claim>,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), StoreErrorKind> {
        self.write(Step::Checkpoint(Arc::clone(claim), point.clone(), repeat)).await
    }

    pub(crate) async fn complete(
        &self,
        claim: &Arc<Claim>,
        answer: &StoredResponse,
    ) -> Result<(), StoreErrorKind> {
        self.write(Step::Complete(Arc::clone(claim), answer.clone(), RETENTION)).await
    }

    pub(crate) async fn release(&self, claim: &Arc<Claim>) -> Result<(), StoreErrorKind> {
        self.write(Step::Release(Arc::clone(claim), RETENTION)).await
    }

    pub(crate) async fn resolve(&self, seen: &Record, decision: &Decision) -> Result<(), StoreErrorKind> {
        self.write(Step::Resolve(Box::new(seen.clone()), decision.clone(), RETENTION)).await
    }

    /// Releases the lease without an end: the lease is over at once.
    pub(crate) async fn release_lease(&self, claim: &Arc<Claim>) {
        assert_eq!(self.renew(claim, Duration::ZERO).await, Ok(()), "the lease is released");
    }

    /// Writes checkpoint 1 of a charge that must never be repeated, and releases the lease.
    pub(crate) async fn leave_in_doubt(&self, claim: &Arc<Claim>) {
        self.checkpoint(claim, &point(1, "charging"), Repeat::Never).await.expect("checkpoint");
        self.release_lease(claim).await;
    }
}

pub(crate) fn key(scope: &str, key: &str) -> KeyId {
    KeyId::new(Scope::new(scope).expect("a valid scope"), key.parse().expect("a valid key"))
}

/// The fingerprint of requests with this body.
pub(crate) fn body(body: &str) -> Fingerprints {
    Fingerprint::of("conformance").body(body.as_bytes()).finish()
}

/// A claim by a new caller, for the request that every case uses by default.
pub(crate) fn request(id: &KeyId) -> Arc<ClaimRequest> {
    request_of(id, body("first"))
}

pub(crate) fn request_of(id: &KeyId, same: Fingerprints) -> Arc<ClaimRequest> {
    Arc::new(ClaimRequest::new(id.clone(), same, LEASE, RETENTION).expect("valid spans"))
}

/// The default request with other spans.
pub(crate) fn request_for(id: &KeyId, lease: Duration, retention: Duration) -> Arc<ClaimRequest> {
    Arc::new(ClaimRequest::new(id.clone(), body("first"), lease, retention).expect("valid spans"))
}

/// A claim that carries a captured request.
pub(crate) fn request_with(id: &KeyId, request: StoredRequest) -> Arc<ClaimRequest> {
    request_storing(id, body("first"), request)
}

pub(crate) fn request_storing(id: &KeyId, same: Fingerprints, request: StoredRequest) -> Arc<ClaimRequest> {
    let claim = ClaimRequest::new(id.clone(), same, LEASE, RETENTION).expect("valid spans");
    Arc::new(claim.with_request(request))
}

pub(crate) fn asked(route: &str, data: &[u8]) -> StoredRequest {
    StoredRequest::new(route, data.to_vec()).expect("a valid request")
}

pub(crate) fn answer(text: &str) -> StoredResponse {
    StoredResponse::new(201, text.to_owned()).expect("a valid status").header("content-type", "text/plain")
}

pub(crate) fn point(number: u64, name: &str) -> RecoveryPoint {
    point_with(number, name, &format!("data of {name}"))
}

pub(crate) fn point_with(number: u64, name: &str, data: &str) -> RecoveryPoint {
    RecoveryPoint::new(number, name, data.to_owned()).expect("a valid recovery point")
}

/// Names that a collation, a numeric column or a short column takes for the same.
pub(crate) fn similar_names() -> Vec<String> {
    let short = ["a", "A", "a ", "e", "\u{e9}", "e\u{301}", "\u{1f4b6}", "\u{1f4b7}", "1", "01", "1.0"];
    short.map(str::to_owned).into_iter().chain(["x".repeat(254), "x".repeat(255)]).collect()
}
