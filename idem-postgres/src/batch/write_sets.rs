//! Write sets that wait together share a transaction.
//!
//! A shared transaction handles only the common case. If anything goes wrong before its commit, each member
//! goes alone.

use std::{
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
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

/// The usual number of shared transactions. One sends its statements while the other waits for its commit.
const USUAL: usize = 2;
/// A further transaction starts when it has so many round trips to make, or when a member has waited for
/// [`MAX_WAIT`].
const FULL: usize = 32;
const MAX_WAIT: Duration = Duration::from_millis(5);
/// The time for the statements of all members. It is short, because they all wait for a slow one.
const LONGEST: Duration = Duration::from_secs(1);

/// The outcome of the commit, or `None` if nothing was done and the write set has to go alone.
type Outcome = Option<Result<(), Failure>>;

/// What the write sets of one store share.
pub(crate) struct WriteSets {
    connections: Connections,
    pub(crate) sharable: SharableCache,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    waiting: Vec<(Arc<Writes>, oneshot::Sender<Outcome>)>,
    running: usize,
    /// The number of the transaction that the waiting write sets will share.
    number: u64,
}

impl WriteSets {
    pub(crate) fn new(connections: &Connections) -> Self {
        Self { connections: connections.clone(), sharable: SharableCache::default(), queue: Mutex::default() }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) async fn commit(self: &Arc<Self>, writes: &Arc<Writes>) -> Outcome {
        let trips = |writes: &Writes| (writes.statements.len() + writes.messages.len().min(1)).max(1);
        let count = |ran: &'static str| counter!("idem_write_sets_total", "ran" => ran).increment(1);
        // On Citus the members would be on different shards.
        let mut is_sharable = trips(writes) < FULL && !self.connections.citus().is_distributed();
        for statement in &writes.statements {
            is_sharable = is_sharable && self.sharable.allow(&self.connections, statement.sql.as_str()).await;
        }
        if !is_sharable || self.connections.roles().is_set_by_pool() {
            count("alone");
            return None;
        }
        let (reply, mut receiver) = oneshot::channel();
        let number = {
            let mut queue = self.queue();
            queue.waiting.push((Arc::clone(writes), reply));
            queue.number
        };
        self.start_if(&|queue| {
            queue.running < USUAL
                || queue.waiting.iter().map(|(writes, _)| trips(writes)).sum::<usize>() >= FULL
        });
        let outcome = if let Ok(outcome) = timeout(MAX_WAIT, &mut receiver).await {
            outcome
        } else {
            self.start_if(&|queue| queue.number == number);
            receiver.await
        };
        // The task has ended with its runtime, perhaps during the commit.
        let outcome = outcome.unwrap_or_else(|_| Some(Err(Failure::timed_out())));
        count(if outcome.is_some() { "shared" } else { "again" });
        outcome
    }

    fn start_if(self: &Arc<Self>, is_due: &dyn Fn(&Queue) -> bool) {
        let mut queue = self.queue();
        if queue.waiting.is_empty() || !is_due(&queue) {
            return;
        }
        queue.running += 1;
        queue.number += 1;
        let (members, replies): (Vec<_>, Vec<_>) = mem::take(&mut queue.waiting).into_iter().unzip();
        drop(queue);
        let shared = Arc::clone(self);
        self.connections.runtime().spawn(async move {
            let outcome = shared.deliver(&members).await;
            shared.queue().running -= 1;
            shared.start_if(&|queue| queue.running < USUAL);
            for reply in replies {
                drop(reply.send(outcome.clone()));
            }
        });
    }

    async fn deliver(&self, members: &[Arc<Writes>]) -> Outcome {
        let completions = column(members, |it| CompletionRow::new(&it.claim, &it.response, it.retention));
        let bind = |query| with_deferred(CompletionRow::bind(&completions, query), members);
        let (mut tx, row) = match Tx::begin(&self.connections, Statement::GroupOfWriteSets, false, bind).await
        {
            Ok(begun) => begun,
            Err(failure) => return failure.is_timeout().then(|| Err(failure.not_done())),
        };
        let send = async {
            // If fewer records were completed, a member has lost its key.
            row.try_get("ended").ok().filter(|ended: &i64| usize::try_from(*ended) == Ok(members.len()))?;
            for writes in members {
                writes.send(&self.connections, &mut tx).await.ok()?;
            }
            Some(())
        };
        if timeout(LONGEST, send).await != Ok(Some(())) {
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
}

fn with_deferred<'q>(query: Bound<'q>, members: &'q [Arc<Writes>]) -> Bound<'q> {
    query
        .bind(column(members, |it| it.deferred.as_ref().map(|point| bigint(point.checkpoint()))))
        .bind(column(members, |it| it.deferred.as_ref().map(RecoveryPoint::name)))
        .bind(column(members, |it| it.deferred.as_ref().map(|point| &point.data()[..])))
}
