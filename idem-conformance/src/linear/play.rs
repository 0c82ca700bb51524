//! Runs callers at the same time and records the history of their calls and answers.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicU64, Ordering},
};

use idem_core::{KeyId, admin::Admin, error::StoreErrorKind, store::ClaimOutcome};
use tokio::{
    sync::Barrier,
    task::{JoinSet, yield_now},
};

use super::plan::{Answers, Fault, Move};
use crate::{
    DelayedCall, Faulty,
    fault::same_claim,
    panics::lock,
    step::{Reply, Step},
    trail::{TRAIL, Trail},
};

/// One call of a history. Its start and end are counters, not times: a call that returned at 7 was over before another call began
/// at 8.
#[derive(Debug)]
pub(crate) struct Op {
    pub(super) caller: usize,
    pub(crate) step: Step,
    pub(super) begun: u64,
    /// The answer and the moment of its arrival. `None`: the outcome is unknown.
    pub(super) reply: Option<(Reply, u64)>,
}

impl Op {
    /// The first call of a history, which was dropped.
    pub(crate) fn unanswered(step: Step) -> Self {
        Self { caller: 0, step, begun: 0, reply: None }
    }

    /// A call that began after so many others had ended or were dropped.
    pub(crate) fn after(others: usize, step: Step, reply: Reply) -> Self {
        let begun = 2 * others as u64;
        let reply = (reply.error() != Some(StoreErrorKind::Unknown)).then_some((reply, begun + 1));
        Self { caller: 1, step, begun, reply }
    }

    /// The answer and the moment of its arrival, if it had arrived by `until`.
    pub(super) fn reply_by(&self, until: u64) -> Option<(&Reply, u64)> {
        self.reply.as_ref().filter(|(_, end)| *end <= until).map(|(reply, end)| (reply, *end))
    }
}

/// Runs the callers on the key, and reads the key over both handles afterwards. `answers` holds the answers from the preparation.
pub(super) async fn play(
    handles: &[Arc<dyn Admin>; 2],
    id: &KeyId,
    answers: Answers,
    callers: Vec<Vec<Move>>,
) -> Vec<Op> {
    let shared = Arc::new(Shared {
        moment: AtomicU64::new(0),
        answers: Mutex::new(answers),
        start: Barrier::new(callers.len()),
    });
    let count = callers.len();
    let mut tasks = JoinSet::new();
    for (number, moves) in callers.into_iter().enumerate() {
        let store = Arc::clone(&handles[number % 2]);
        let caller =
            Caller { number, id: id.clone(), store: Faulty::new(store), shared: Arc::clone(&shared) };
        tasks.spawn(TRAIL.scope(Trail::current(), caller.play(moves)));
    }
    let mut history: Vec<_> = tasks.join_all().await.into_iter().flatten().collect();
    for handle in handles {
        history.push(shared.call(count, Step::Find(id.clone()), &**handle, (0, 0)).await);
    }
    history.sort_by_key(|op| op.begun);
    history
}

/// The state that the callers share.
struct Shared {
    moment: AtomicU64,
    answers: Mutex<Answers>,
    start: Barrier,
}

struct Caller {
    number: usize,
    id: KeyId,
    store: Faulty,
    shared: Arc<Shared>,
}

impl Caller {
    async fn play(self, moves: Vec<Move>) -> Vec<Op> {
        let (mut ops, mut mine, mut late) = (Vec::<Op>::new(), Answers::default(), JoinSet::new());
        self.shared.start.wait().await;
        for (number, Move { act, fault, there, back }) in moves.into_iter().enumerate() {
            let mark = format!("caller {}, call {number}", self.number);
            let last = ops.last().map(|op| &op.step);
            let step = act.step(&self.id, &mine, &lock(&self.shared.answers), last, &mark);
            match fault {
                Fault::None => {}
                Fault::LoseReply => self.store.lose_reply(step.method()),
                Fault::LoseRequest => self.store.lose_request(step.method()),
                Fault::Delay => {
                    late.spawn(land(self.store.delay(step.method()), there + back));
                }
            }
            let op = self.shared.call(self.number, step, &self.store, (there, back)).await;
            lock(&self.shared.answers).learn(&op);
            mine.learn(&op);
            ops.push(op);
        }
        late.join_all().await;
        ops
    }
}

async fn land(delayed: DelayedCall, after: usize) {
    yield_times(after).await;
    let _outcome = delayed.land().await;
}

async fn yield_times(turns: usize) {
    for _ in 0..turns {
        yield_now().await;
    }
}

impl Shared {
    async fn call(&self, caller: usize, step: Step, store: &dyn Admin, (there, back): (usize, usize)) -> Op {
        let begun = self.moment.fetch_add(1, Ordering::SeqCst);
        yield_times(there).await;
        let reply = step.call(store).await;
        yield_times(back).await;
        let returned = self.moment.fetch_add(1, Ordering::SeqCst);
        let reply = (reply.error() != Some(StoreErrorKind::Unknown)).then_some((reply, returned));
        Op { caller, step, begun, reply }
    }
}

impl Answers {
    fn learn(&mut self, op: &Op) {
        match &op.reply {
            Some((Reply::Claim(Ok(ClaimOutcome::Claimed(claim))), _)) => {
                self.claim = Some(Arc::new(same_claim(claim)));
            }
            Some((Reply::Found(Ok(Some(record))), _)) => self.found = Some((**record).clone()),
            Some(_) | None => {}
        }
    }
}
