//! A write is dropped, and another one follows at once. The first may still be on its way to the database.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures_util::future::join_all;
use idem_core::{
    KeyId, StoredResponse,
    admin::{Admin, Decision},
    store::{Claim, ClaimOutcome, Record, RecoveryPoint, Repeat},
};
use tokio::time::sleep;

use super::{large_request, padding};
use crate::{
    bench::{Bench, Deadline, LEASE, RETENTION, answer, point, request},
    cases::{
        cancel::advance,
        storage::{LIMIT, find, insist, take},
    },
    linear::{self, Op},
    step::Step,
};

const ROUNDS: usize = 8;
/// A large write takes longer than the small one after it, so it tends to land last.
const LARGE: usize = 1_000_000;
/// How long a dropped write gets to land, after the last one.
const LANDING: Duration = Duration::from_millis(100);
const CAUSE: &str = "does a dropped call free its lock while its write still runs, as with `tokio::fs`? Run the \
    whole call in one closure of `store::blocking`.";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Write {
    Checkpoint,
    Complete,
    Claim,
    Renew,
    Release,
    Resolve,
    ReleaseLease,
}

const WRITES: [Write; 7] = [
    Write::Checkpoint,
    Write::Complete,
    Write::Claim,
    Write::Renew,
    Write::Release,
    Write::Resolve,
    Write::ReleaseLease,
];

/// A key whose lease is over, so that each write can change it.
struct Scene {
    owner: Arc<Claim>,
    record: Record,
}

/// The calls on one key, and its record before them.
struct Trial {
    story: String,
    before: Option<Record>,
    ops: Vec<Op>,
}

struct Batch {
    /// The store's clock before the first call of these trials.
    opened: SystemTime,
    trials: Vec<Trial>,
}

pub(in crate::cases) async fn stress_of_dropped_writes_overwrites_no_later_one(bench: &Bench) {
    let deadline = Deadline::after(Duration::from_secs(2));
    for _ in bench.rounds_until(ROUNDS, deadline) {
        let mut batches = Vec::new();
        // A slow store tries fewer kinds of write, but all their poll points, since only a late one has a write running.
        for dropped in deadline.rounds(WRITES.len()).map(|number| WRITES[number]) {
            for polls in bench.polls() {
                let (batch, has_ended) = drop_before_each_write(bench, dropped, polls).await;
                batches.push(batch);
                if has_ended {
                    break;
                }
            }
        }
        let firsts = drop_first_claims(bench).await;
        let swept = drop_sweeps(bench).await;

        #[expect(clippy::disallowed_methods, reason = "nothing tells when a dropped write has landed")]
        sleep(LANDING).await;
        for batch in batches.into_iter().chain([firsts]) {
            judge(bench, batch).await;
        }
        for (polls, id) in swept {
            let has_response = find(bench, &id).await.is_some_and(|it| it.state.name() == "completed");
            assert!(
                has_response,
                "a sweep was dropped at poll {polls}, and has deleted the next operation\n  likely cause: {CAUSE}"
            );
        }
    }
}

/// Makes a trial for each later write. Also returns whether `dropped` has always ended.
async fn drop_before_each_write(bench: &Bench, dropped: Write, polls: usize) -> (Batch, bool) {
    let scenes = join_all(WRITES.map(|_| Scene::new(bench))).await;
    let opened = bench.now().await;
    let trial = async |(later, scene): (Write, Scene)| {
        let steps = [scene.large(dropped), scene.small(later)];
        let (ops, has_ended) = drop_and_follow(bench, polls, steps).await;
        let story = format!("{dropped:?} was dropped at poll {polls}, and {later:?} followed at once");
        (Trial { story, before: Some(scene.record), ops }, has_ended)
    };
    let (trials, ends): (_, Vec<bool>) =
        join_all(WRITES.into_iter().zip(scenes).map(trial)).await.into_iter().unzip();
    (Batch { opened, trials }, !ends.contains(&false))
}

async fn drop_first_claims(bench: &Bench) -> Batch {
    let (opened, mut trials) = (bench.now().await, Vec::new());
    for polls in bench.polls() {
        let id = bench.id();
        let steps = [large_request(&id, LARGE), request(&id)].map(Step::Claim);
        let (ops, has_ended) = drop_and_follow(bench, polls, steps).await;
        let story = format!("a first claim was dropped at poll {polls}, and another followed at once");
        trials.push(Trial { story, before: None, ops });
        if has_ended {
            break;
        }
    }
    Batch { opened, trials }
}

/// Returns the keys that were completed anew right after a sweep of their expired record was dropped.
async fn drop_sweeps(bench: &Bench) -> Vec<(usize, KeyId)> {
    let mut completed = Vec::new();
    for polls in bench.polls() {
        let id = bench.id();
        let owner = take(&*bench.store, &request(&id)).await;
        insist(|| bench.store.release(&owner, Duration::ZERO)).await.expect("release");
        let has_ended = advance(polls, bench.store.sweep(LIMIT).as_mut()).await.is_some();
        let next = request(&id);
        // A cache may still call the key busy.
        if let Ok(ClaimOutcome::Claimed(next)) = insist(|| bench.other.claim(&next)).await {
            let paid = answer("paid");
            let ended = insist(|| bench.other.complete(&next, &paid, RETENTION)).await;
            assert_eq!(ended, Ok(()), "after a sweep was dropped at poll {polls}\n  likely cause: {CAUSE}");
            completed.push((polls, id));
        }
        if has_ended {
            break;
        }
    }
    completed
}

/// Returns the history, and whether the first call has ended before it could be dropped.
async fn drop_and_follow(bench: &Bench, polls: usize, [dropped, later]: [Step; 2]) -> (Vec<Op>, bool) {
    let has_ended = advance(polls, Box::pin(dropped.call(&*bench.store)).as_mut()).await.is_some();
    let mut ops = vec![Op::unanswered(dropped)];
    follow(&mut ops, later, &*bench.store).await;
    (ops, has_ended)
}

async fn follow(ops: &mut Vec<Op>, step: Step, store: &dyn Admin) {
    let reply = step.insist(store).await;
    ops.push(Op::after(ops.len(), step, reply));
}

async fn judge(bench: &Bench, Batch { opened, mut trials }: Batch) {
    let look = async |trial: &mut Trial| {
        let find = Step::Find(trial.ops[0].step.id().clone());
        follow(&mut trial.ops, find, &*bench.other).await;
    };
    join_all(trials.iter_mut().map(look)).await;
    let window = bench.window_since(opened).await;
    for Trial { story, before, ops } in trials {
        if let Err(why) = linear::explain(before.as_ref(), &ops, window) {
            panic!("{story}. No order of the calls explains the record; {why}  likely cause: {CAUSE}");
        }
    }
}

impl Scene {
    async fn new(bench: &Bench) -> Self {
        let owner = take(&*bench.store, &request(&bench.id())).await;
        insist(|| bench.store.renew(&owner, Duration::ZERO)).await.expect("the lease is released");
        let record = find(bench, owner.id()).await.expect("there is a record");
        Self { owner: Arc::new(owner), record }
    }

    fn small(&self, write: Write) -> Step {
        self.step(write, point(2, "later"), answer("later"))
    }

    fn large(&self, write: Write) -> Step {
        let point = RecoveryPoint::new(1, "dropped", padding(LARGE)).expect("a valid point");
        self.step(write, point, StoredResponse::new(201, padding(LARGE)).expect("a valid status"))
    }

    fn step(&self, write: Write, point: RecoveryPoint, response: StoredResponse) -> Step {
        let owner = Arc::clone(&self.owner);
        match write {
            Write::Checkpoint => Step::Checkpoint(owner, point, Repeat::Always),
            Write::Complete => Step::Complete(owner, response, RETENTION),
            Write::Claim => Step::Claim(request(owner.id())),
            Write::Renew => Step::Renew(owner, LEASE),
            Write::Release => Step::Release(owner, RETENTION),
            Write::Resolve => {
                Step::Resolve(Box::new(self.record.clone()), Decision::Complete(response), RETENTION)
            }
            Write::ReleaseLease => Step::Renew(owner, Duration::ZERO),
        }
    }
}
