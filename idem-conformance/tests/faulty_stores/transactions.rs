//! A simulated database whose transactions carry an operation. It passes all cases, and fails with each of its defects.

#![expect(clippy::disallowed_methods, reason = "a case that fails takes only its task with it")]

use std::{mem::take, sync::Arc, time::Duration};

use idem_conformance::{
    Harness, async_trait,
    transactions::{CASES, Emitted, Play, Transactions, Twist, Written, run_case},
};
use idem_core::{
    Error, KeyStore as _, Operation, Policy, StoredResponse,
    admin::Admin,
    engine::Completed,
    error::{StoreError, StoreErrorKind},
    store::{Claim, OperationId, RecoveryPoint, Repeat, State, transaction::Step},
};
use idem_memory::{ManualClock, MemoryStore};
use idem_test_helpers::panics::message;
use tokio::{
    sync::{Mutex, RwLock},
    task::yield_now,
    task_local,
};

/// The defects of the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Defect {
    /// A transaction adds no message.
    MessageLost,
    /// A transaction releases the key when it begins.
    HandsOn,
    /// The id of a message does not depend on its step.
    IdsWithoutStep,
    /// A message gets a new id each time it is added.
    DrawnIds,
    /// The application's row is committed by itself.
    RowBeside,
    /// The message is committed by itself.
    MessageBeside,
    /// A transaction begins without checking the owner of the key, and ignores the refusal of its last write.
    NoFence,
    /// The same for a step.
    FenceUnread,
    /// A commit without an answer counts as done.
    UnknownIsDone,
    /// A commit without an answer counts as not done.
    UnknownIsUndone,
    /// A step's result is not recorded.
    StepUnrecorded,
    /// A step's row is committed before its work has ended.
    StepBeside,
    /// A transaction reads the fence without a lock, and ignores the refusal of its last write.
    NoLock,
    /// The same for a step.
    StepWithoutLock,
    /// Like `NoLock`, but a transaction renews the lease when it begins.
    RenewsWithoutLock,
    /// The fence is only the token.
    FenceOfToken,
    /// The fence is only the operation id.
    FenceOfOperation,
    /// A transaction holds the key for as long as it is open.
    StallsForEver,
    /// The store does not notice this twist.
    Misses(Twist),
    /// A transaction leaves the expiry that the claim has set.
    NoRetention,
    /// After a step, the work may always be repeated.
    StepRepeatsAlways,
    /// A message whose id exists fails its transaction.
    RefusesAKnownId,
}

/// Each defect, with the case that must detect it.
const FLAWS: [(Defect, &str); 14] = [
    (Defect::MessageLost, "transaction_leaves_row_message_and_answer"),
    (Defect::RowBeside, "transaction_that_is_rolled_back_leaves_nothing"),
    (Defect::MessageBeside, "transaction_that_is_rolled_back_leaves_nothing"),
    (Defect::HandsOn, "transaction_holds_others_off"),
    (Defect::NoFence, "transaction_of_a_replaced_owner_is_lost"),
    (Defect::FenceUnread, "step_of_a_replaced_owner_is_lost"),
    (Defect::UnknownIsDone, "transaction_whose_commit_was_lost_is_settled"),
    (Defect::UnknownIsUndone, "transaction_whose_commit_was_lost_is_settled"),
    (Defect::UnknownIsDone, "step_whose_commit_was_lost_is_settled"),
    (Defect::UnknownIsUndone, "step_whose_commit_was_lost_is_settled"),
    (Defect::IdsWithoutStep, "step_leaves_row_and_message"),
    (Defect::DrawnIds, "transaction_that_is_repeated_keeps_its_message"),
    (Defect::StepUnrecorded, "step_is_done_once"),
    (Defect::StepBeside, "step_that_is_rolled_back_leaves_nothing"),
];

const FAILS: &str = "transaction_that_fails_leaves_nothing";
const REPLACED: &[&str] = &["transaction_of_a_replaced_owner_is_lost", "step_of_a_replaced_owner_is_lost"];

/// Defects that only these cases detect, with words of their message.
const SUBTLE: [(Defect, &[&str], &str); 16] = [
    (Defect::NoLock, &["transaction_outlasts_its_lease"], "booked twice or lost: lock the record"),
    (Defect::StepWithoutLock, &["step_outlasts_its_lease"], "booked twice or lost: lock the record"),
    (Defect::RenewsWithoutLock, &["transaction_outlasts_its_lease"], "lease ends AfterBegin"),
    (Defect::FenceOfToken, REPLACED, "the successor is OfANewOperation"),
    (Defect::FenceOfOperation, REPLACED, "the successor is StillWorking"),
    (Defect::StallsForEver, &["transaction_that_stalls_frees_the_key"], "limit its idle time"),
    (Defect::Misses(Twist::DatabaseRollsBack), &[FAILS], "the client got 201"),
    (Defect::Misses(Twist::WorkRollsBack), &[FAILS], "WorkRollsBack"),
    (Defect::Misses(Twist::MessageFails), &[FAILS], "MessageFails"),
    (Defect::Misses(Twist::RecordFails), &[FAILS], "committed alone"),
    (Defect::Misses(Twist::CommitFails), &[FAILS], "CommitFails"),
    (Defect::Misses(Twist::TwoMoreMessages), &["transaction_keeps_every_message"], "share an id"),
    (Defect::Misses(Twist::StableId), &["transaction_keeps_a_stored_message"], "replaced or added again"),
    (Defect::RefusesAKnownId, &["transaction_keeps_a_stored_message"], "an id that exists must not fail"),
    (Defect::NoRetention, &["transaction_keeps_its_answer"], "kept for only"),
    (Defect::StepRepeatsAlways, &["step_keeps_an_open_effect"], "ignored its `Repeat`"),
];

idem_conformance::transactions!(FakeApp);

async fn failures(defect: Option<Defect>) -> Vec<(&'static str, String)> {
    let mut failures = Vec::new();
    for &(case, _) in CASES {
        if let Err(failed) = tokio::spawn(FLAW.scope(defect, run_case::<FakeApp>(case))).await {
            failures.push((case, message(&*failed.into_panic())));
        }
    }
    failures
}

#[tokio::test(start_paused = true)]
async fn a_correct_database_passes_in_paused_time() {
    assert_eq!(failures(None).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_subtle_defect_is_named_by_its_cases_alone() {
    for (defect, cases, words) in SUBTLE {
        let (failed, why): (Vec<_>, Vec<_>) = failures(Some(defect)).await.into_iter().unzip();
        assert_eq!(failed, cases, "{defect:?}: {why:?}");
        assert!(why.iter().all(|why| why.contains(words)), "{defect:?}: {why:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_defect_is_seen_by_the_case_that_names_it() {
    for (defect, case) in FLAWS {
        let judged = tokio::spawn(FLAW.scope(Some(defect), run_case::<FakeApp>(case))).await;
        let panic = judged.expect_err(&format!("{case} passes a store with {defect:?}")).into_panic();
        let why = panic.downcast::<String>().expect("a case says why it fails");
        let (_, promise) = CASES.iter().find(|(name, _)| *name == case).expect("the case exists");
        assert!(why.starts_with(&format!("{case}: {promise}\n")), "{defect:?}: {why}");
    }
}

#[test]
fn every_case_sees_a_defect() {
    let sees = |name| FLAWS.iter().any(|it| it.1 == name) || SUBTLE.iter().any(|it| it.1.contains(&name));
    let idle: Vec<_> = CASES.iter().filter(|(name, _)| !sees(*name)).collect();
    assert!(idle.is_empty(), "{idle:?}");
}

task_local! {
    /// The defect of the database that is started next.
    static FLAW: Option<Defect>;
}

/// The rows and messages of an application, beside a store of keys without transactions.
#[derive(Clone, Debug)]
struct FakeApp {
    defect: Option<Defect>,
    clock: ManualClock,
    keys: MemoryStore,
    written: Arc<Mutex<Written>>,
    /// Whether the next commit is done if its answer is lost.
    lost: Arc<Mutex<Option<bool>>>,
    twist: Arc<Mutex<Option<Twist>>>,
    /// Each transaction shares it while it waits.
    open: Arc<RwLock<()>>,
}

#[async_trait]
impl Harness for FakeApp {
    async fn start() -> Self {
        let clock = ManualClock::new();
        let keys = MemoryStore::with_clock(clock.clone());
        Self {
            defect: FLAW.try_with(|flaw| *flaw).ok().flatten(),
            clock,
            keys,
            written: Arc::default(),
            lost: Arc::default(),
            twist: Arc::default(),
            open: Arc::default(),
        }
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.keys.clone())
    }

    async fn second(&self) -> Arc<dyn Admin> {
        self.store()
    }

    async fn elapse(&self, by: Duration) {
        // Like a harness that loads all data, moves its times, and writes it back once it gets the locks.
        let loaded = self.written().await;
        let _locked = self.open.write().await;
        yield_now().await;
        *self.written.lock().await = loaded;
        self.clock.advance(by);
    }
}

impl FakeApp {
    fn has(&self, defect: Defect) -> bool {
        self.defect == Some(defect)
    }

    async fn stay_open(&self, until: impl Future<Output = ()> + Send) {
        let _open = self.open.read().await;
        until.await;
    }

    async fn owns(&self, claim: &Claim) -> Result<bool, StoreError> {
        Ok(self.keys.find(claim.id()).await?.is_some_and(|it| {
            it.state == State::InProgress
                && (it.token == claim.fence().token || self.has(Defect::FenceOfOperation))
                && (it.operation == claim.fence().operation || self.has(Defect::FenceOfToken))
        }))
    }

    /// The first statement, which checks that this owner still has the key, and then the work: a row and a message.
    async fn begin(
        &self,
        claim: &Claim,
        step: &str,
        told: &Emitted,
        defect: Defect,
    ) -> Result<Written, StoreError> {
        if self.has(Defect::HandsOn) {
            self.keys.renew(claim, Duration::ZERO).await?;
        }
        if !self.owns(claim).await? && !self.has(defect) {
            return Err(StoreError::new(StoreErrorKind::ClaimLost, "begin"));
        }
        if self.has(Defect::StallsForEver) || self.has(Defect::RenewsWithoutLock) {
            self.keys.renew(claim, Policy::LEASE).await?;
        }
        let step = if self.has(Defect::IdsWithoutStep) { "" } else { step };
        let of = if self.has(Defect::DrawnIds) { OperationId::random() } else { claim.fence().operation };
        let stable = self.twist.lock().await.take_if(|it| *it == Twist::StableId);
        let of = stable.map_or(of, |_| OperationId::from_bytes([0; 16]));
        let more = self.twist.lock().await.take_if(|it| *it == Twist::TwoMoreMessages);
        let numbers: &[u8] = match more {
            Some(twist) if self.has(Defect::Misses(twist)) => &[0, 1, 0],
            Some(_) => &[0, 1, 2],
            None => &[0],
        };
        let ids = numbers.iter().map(|n| format!("{of} {step} {n}")).inspect(|id| told.tell(id)).collect();
        let messages = if self.has(Defect::MessageLost) { Vec::new() } else { ids };
        let mut pending = Written { rows: 1, messages };
        let mut written = self.written.lock().await;
        if stable.is_some() && pending.messages.iter().any(|id| written.messages.contains(id)) {
            match self.defect {
                Some(Defect::RefusesAKnownId) => {
                    return Err(StoreError::new(StoreErrorKind::Unavailable, "emit"));
                }
                Some(Defect::Misses(Twist::StableId)) => {
                    written.messages.retain(|id| !pending.messages.contains(id));
                }
                _ => pending.messages.clear(),
            }
        }
        if self.has(Defect::RowBeside) || self.has(Defect::StepBeside) && !step.is_empty() {
            written.rows += take(&mut pending.rows);
        }
        if self.has(Defect::MessageBeside) {
            written.messages.append(&mut pending.messages);
        }
        Ok(pending)
    }

    /// The last write and the commit.
    async fn commit(
        &self,
        claim: &Claim,
        mut pending: Written,
        defects: &[Defect],
        record: impl Future<Output = Result<(), StoreError>> + Send,
    ) -> Result<(), StoreError> {
        let (twist, refused) =
            (self.twist.lock().await.take(), StoreError::new(StoreErrorKind::Unavailable, "commit"));
        match twist {
            None => {}
            Some(twist) if !self.has(Defect::Misses(twist)) => return Err(refused),
            Some(Twist::DatabaseRollsBack) => pending.rows = 0,
            Some(Twist::MessageFails) => pending.messages.clear(),
            Some(Twist::CommitFails) => return Ok(()),
            Some(_) => {
                self.written.lock().await.rows += pending.rows;
                return Err(refused);
            }
        }
        let lost = self.lost.lock().await.take();
        if lost != Some(false) {
            let mut written = self.written.lock().await;
            if let Err(error) = record.await
                && !defects.iter().any(|defect| self.has(*defect))
                && !self.owns(claim).await?
            {
                return Err(error);
            }
            written.rows += pending.rows;
            written.messages.append(&mut pending.messages);
        }
        let kind = match (lost, self.defect) {
            (None, _) | (_, Some(Defect::UnknownIsDone)) => return Ok(()),
            (_, Some(Defect::UnknownIsUndone)) => StoreErrorKind::Unavailable,
            _ => StoreErrorKind::Unknown,
        };
        Err(StoreError::new(kind, "commit"))
    }
}

#[async_trait]
impl Transactions for FakeApp {
    async fn tx(&self, operation: Operation, play: Play) -> Result<Completed, Error> {
        let (database, carried) = (self.clone(), operation.join_transaction().await?);
        let claim = Arc::clone(carried.claim());
        let pending = match database.begin(&claim, "", &play.emitted, Defect::NoFence).await {
            Ok(pending) => pending,
            Err(error) => return Err(carried.failed(error)),
        };
        self.stay_open(play.meanwhile).await;
        if play.gives_up {
            return Err(carried.failed(StoreError::new(StoreErrorKind::Unavailable, "commit")));
        }
        let commit = |kept: StoredResponse| async move {
            let retention =
                if database.has(Defect::NoRetention) { Duration::ZERO } else { Policy::RETENTION };
            let end = database.keys.complete(&claim, &kept, retention);
            database
                .commit(&claim, pending, &[Defect::NoFence, Defect::NoLock, Defect::RenewsWithoutLock], end)
                .await
        };
        carried.complete(Play::answer(), commit).await
    }

    async fn step(&self, operation: &mut Operation, name: &'static str, play: Play) -> Result<u64, Error> {
        let database = self.clone();
        let step = match operation.join_step::<u64>(name).await? {
            Step::Recorded(rows) => return Ok(rows),
            Step::Begun(step) => step,
        };
        let claim = Arc::clone(step.claim());
        let pending = match database.begin(&claim, name, &play.emitted, Defect::FenceUnread).await {
            Ok(pending) => pending,
            Err(error) => return Err(step.failed(error)),
        };
        self.stay_open(play.meanwhile).await;
        if play.gives_up {
            return Err(step.not_done("given up".into()));
        }
        let rows = database.written.lock().await.rows + 1;
        let commit = |point: RecoveryPoint, repeat: Repeat| async move {
            let repeat = if database.has(Defect::StepRepeatsAlways) { Repeat::Always } else { repeat };
            let note = async {
                let forgets = database.has(Defect::StepUnrecorded);
                if forgets { Ok(()) } else { database.keys.checkpoint(&claim, &point, repeat).await }
            };
            database.commit(&claim, pending, &[Defect::FenceUnread, Defect::StepWithoutLock], note).await
        };
        step.checkpoint(rows, commit).await
    }

    async fn written(&self) -> Written {
        self.written.lock().await.clone()
    }

    async fn lose_commit(&self, happens: bool) {
        *self.lost.lock().await = Some(happens);
    }

    async fn twist(&self, twist: Twist) -> bool {
        *self.twist.lock().await = Some(twist);
        true
    }

    /// A missing lock has to show without this hook.
    fn limits_stalls(&self) -> bool {
        !matches!(self.defect, Some(Defect::NoLock | Defect::StepWithoutLock | Defect::RenewsWithoutLock))
    }
}
