//! Write sets that wait together share a transaction.
//!
//! A shared transaction handles only the common case. If anything goes wrong before its commit, each member
//! goes alone.

mod queue;

use std::{
    mem,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use idem_core::{error::StoreErrorKind, store::RecoveryPoint};
use metrics::counter;
use sqlx::Row as _;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use super::{CompletionRow, Row as _, sharable::SharableCache, writes::Writes};
use crate::{
    connection::{Bound, Connections, Failure, Tx, bigint, column},
    sql::Statement,
};
use queue::{FULL, MAX_WAIT, Member, Queue};

/// The time for the statements of all members. It is short, because they all wait for a slow one.
const LONGEST: Duration = Duration::from_secs(1);

/// The outcome of the commit, or `None` if nothing was done and the write set has to go alone.
type Outcome = Option<Result<(), Failure>>;

struct Call {
    writes: Arc<Writes>,
    reply: oneshot::Sender<Outcome>,
}

/// What one transaction writes.
struct Batch {
    writes: Vec<Arc<Writes>>,
    completions: Vec<CompletionRow>,
    /// The members that arrived while the transaction began.
    latecomers: Vec<Member<Call>>,
}

/// A shared transaction, which counts as running until it is dropped, also with its runtime.
struct Running {
    write_sets: Arc<WriteSets>,
    /// The batch is closed as late as possible: when its first statement is sent.
    batch: OnceLock<Batch>,
}

/// What the write sets of one store share.
pub(crate) struct WriteSets {
    connections: Connections,
    pub(crate) sharable: SharableCache,
    queue: Mutex<Queue<Call>>,
}

impl WriteSets {
    pub(crate) fn new(connections: &Connections) -> Self {
        let queue = Mutex::new(Queue::new());
        Self { connections: connections.clone(), sharable: SharableCache::default(), queue }
    }

    fn queue(&self) -> MutexGuard<'_, Queue<Call>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) async fn commit(self: &Arc<Self>, writes: &Arc<Writes>) -> Outcome {
        let count = |ran: &'static str| counter!("idem_write_sets_total", "ran" => ran).increment(1);
        if !self.may_share(writes).await {
            count("alone");
            return None;
        }
        if self.connections.server().is_busy() {
            self.queue().back_off();
        }
        let (reply, mut receiver) = oneshot::channel();
        let value = Call { writes: Arc::clone(writes), reply };
        let number = self.queue().push(Member { trips: writes.trips().max(1), value });
        self.start(Queue::start);
        let outcome = if let Ok(outcome) = timeout(MAX_WAIT, &mut receiver).await {
            outcome
        } else {
            self.start(|queue| queue.start_for(number));
            receiver.await
        };
        // The task has ended with its runtime, perhaps during the commit.
        let outcome = outcome.unwrap_or_else(|_| Some(Err(Failure::timed_out())));
        count(if outcome.is_some() { "shared" } else { "again" });
        outcome
    }

    async fn may_share(&self, writes: &Writes) -> bool {
        // On Citus the members would be on different shards.
        let mut is_sharable = writes.trips() < FULL && !self.connections.citus().is_distributed();
        for statement in &writes.statements {
            is_sharable = is_sharable && self.sharable.allow(&self.connections, statement.sql.as_str()).await;
        }
        is_sharable && !self.connections.roles().is_set_by_pool()
    }

    /// Starts a transaction in a task, if the queue gives it members.
    fn start(self: &Arc<Self>, take: impl FnOnce(&mut Queue<Call>) -> Option<Vec<Member<Call>>>) {
        let Some(members) = take(&mut self.queue()) else { return };
        let mut running = Running { write_sets: Arc::clone(self), batch: OnceLock::new() };
        self.connections.runtime().spawn(async move {
            let shared = Arc::clone(&running.write_sets);
            let outcome = shared.deliver(|| running.batch.get_or_init(|| shared.close(&members))).await;
            let latecomers = running.batch.get_mut().map(|batch| mem::take(&mut batch.latecomers));
            drop(running);
            shared.start(Queue::start);
            for member in members.into_iter().chain(latecomers.unwrap_or_default()) {
                drop(member.value.reply.send(outcome.clone()));
            }
        });
    }

    fn close(self: &Arc<Self>, members: &[Member<Call>]) -> Batch {
        let latecomers = self.queue().begun(members);
        self.start(Queue::start);
        let writes: Vec<_> =
            members.iter().chain(&latecomers).map(|it| Arc::clone(&it.value.writes)).collect();
        let completions = column(&writes, |it| CompletionRow::new(&it.claim, &it.response, it.retention));
        Batch { writes, completions, latecomers }
    }

    async fn deliver<'b>(&self, batch: impl Fn() -> &'b Batch + Send + Sync) -> Outcome {
        let bind = |query| with_deferred(CompletionRow::bind(&batch().completions, query), &batch().writes);
        let (mut tx, row) = match Tx::begin(&self.connections, Statement::BatchOfWriteSets, false, bind).await
        {
            Ok(begun) => begun,
            Err(failure) => return failure.is_timeout().then(|| Err(failure.not_done())),
        };
        let members = &batch().writes;
        // If fewer records were completed, a member has lost its key.
        let are_held =
            row.try_get("ended").is_ok_and(|ended: i64| usize::try_from(ended) == Ok(members.len()));
        if !are_held || timeout(LONGEST, self.send(members, &mut tx)).await != Ok(Some(())) {
            self.queue().back_off();
            // The members' records stay locked until the rollback is over.
            tx.roll_back().await;
            return None;
        }
        match tx.commit(Instant::now() + self.connections.call_timeout()).await.map_err(Failure::of_handler) {
            committed @ (Ok(())
            | Err(Failure::Other(StoreErrorKind::Unknown | StoreErrorKind::Corrupt, _))) => Some(committed),
            Err(_) => None,
        }
    }

    /// Sends the statements of all members, and tells the queue how long a round trip takes.
    async fn send(&self, members: &[Arc<Writes>], tx: &mut Tx) -> Option<()> {
        let mut round_trips = Vec::with_capacity(members.len());
        for writes in members {
            let sent = Instant::now();
            writes.send(&self.connections, tx).await.ok()?;
            round_trips.extend(sent.elapsed().checked_div(writes.trips().try_into().ok()?));
        }
        if let Some(quickest) = round_trips.into_iter().min() {
            self.queue().learn(quickest);
        }
        Some(())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.write_sets.queue().ended(self.batch.get().is_some());
    }
}

fn with_deferred<'q>(query: Bound<'q>, members: &'q [Arc<Writes>]) -> Bound<'q> {
    query
        .bind(column(members, |it| it.deferred.as_ref().map(|point| bigint(point.checkpoint()))))
        .bind(column(members, |it| it.deferred.as_ref().map(RecoveryPoint::name)))
        .bind(column(members, |it| it.deferred.as_ref().map(|point| &point.data()[..])))
}
