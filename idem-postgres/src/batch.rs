//! Groups: calls that wait for a connection together go to the server in one statement, with one commit.
//!
//! A group answers only what is certain and common. For every other call, the caller sends the single statement, which judges
//! everything.

mod rows;
mod scopes;
mod sharable;
mod size;
mod write_sets;
pub(crate) mod writes;

use std::{
    collections::VecDeque,
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use futures_util::future::OptionFuture;
use idem_core::error::{StoreError, StoreErrorKind};
use sqlx::postgres::PgRow;
use tokio::{
    sync::{Semaphore, oneshot},
    time::Instant,
};

use crate::{
    connection::{Bound, Failure, Kind, Session, Sessions, Turn},
    sql::{Form, Statement},
};
pub(crate) use rows::{End, Mark, Seek, repetition};
pub(crate) use scopes::Scopes;
pub(crate) use sharable::controls_transaction;
use size::Size;
pub(crate) use write_sets::WriteSets;

/// The largest group, in bytes.
const MOST_BYTES: usize = 1 << 20;

/// A call as one row of a group's statement.
pub(crate) trait Row: Sized + Send + Sync + 'static {
    type Answer: Send;

    const STATEMENT: Statement;

    fn bytes(&self) -> usize;

    /// The kind of a statement with these rows, if it is not that of their group.
    fn kind(_rows: &[Self]) -> Option<Kind> {
        None
    }

    fn bind<'q>(rows: &'q [Self], query: Bound<'q>) -> Bound<'q>;

    /// The answers in the order of the rows. `None` stands for a call that has to go alone.
    fn answers(rows: &[Self], found: &[PgRow]) -> Vec<Option<Self::Answer>>;
}

/// The groups for each kind of call.
pub(crate) struct Groups {
    pub(crate) ends: Arc<Group<End>>,
    pub(crate) marks: Arc<Group<Mark>>,
    pub(crate) claims: Arc<Group<Seek>>,
    pub(crate) looks: Arc<Group<Seek>>,
}

impl Groups {
    /// Groups in the form for Citus take only the calls of one scope.
    pub(crate) fn new(sessions: &Sessions, form: Form) -> Self {
        Self {
            ends: Group::new(sessions, form, Kind::Complete, Turn::End),
            marks: Group::new(sessions, form, Kind::Checkpoint, Turn::Mark),
            claims: Group::new(sessions, form, Kind::Claim, Turn::Claim),
            looks: Group::new(sessions, form, Kind::Look, Turn::Other),
        }
    }
}

/// The calls of one kind.
pub(crate) struct Group<R: Row> {
    sessions: Sessions,
    /// Fixed, since the form for Citus would judge the keys of other scopes by the wrong records.
    form: Form,
    kind: Kind,
    turn: Turn,
    waiting: Mutex<Waiting<R>>,
    /// The groups of one scope go one at a time, since free connections would keep them small.
    lane: Option<Arc<Semaphore>>,
}

struct Waiting<R: Row> {
    calls: VecDeque<Call<R>>,
    /// Whether a task waits for a connection for these calls.
    has_task: bool,
    size: Size,
}

struct Call<R: Row> {
    row: R,
    since: Instant,
    reply: ReplyTo<R>,
}

type ReplyTo<R> = oneshot::Sender<Reply<<R as Row>::Answer>>;

enum Reply<T> {
    Done(T),
    /// The statement did nothing for this call, or cannot judge it.
    Alone,
    /// The statement may have been done.
    Lost,
    Unsent(Failure),
}

impl<R: Row> Group<R> {
    fn new(sessions: &Sessions, form: Form, kind: Kind, turn: Turn) -> Arc<Self> {
        let waiting = Mutex::new(Waiting { calls: VecDeque::new(), has_task: false, size: Size::new() });
        let lane = (form == Form::Citus).then(|| Arc::new(Semaphore::new(1)));
        Arc::new(Self { sessions: sessions.clone(), form, kind, turn, waiting, lane })
    }

    /// Sends the call in a group if it would have to wait for a connection. Otherwise, and if the group cannot answer it, sends it
    /// alone.
    ///
    /// # Cancel safety
    /// A claim that is dropped before its group is sent does nothing. An end and a mark are sent all the same.
    pub(crate) async fn send<F: Future<Output = Result<R::Answer, StoreError>> + Send>(
        self: &Arc<Self>,
        row: impl FnOnce() -> R + Send,
        alone: impl FnOnce() -> F + Send,
    ) -> Result<R::Answer, StoreError> {
        // Its future is large, and a call that a group answers should not have to copy it.
        let alone = || Box::pin(alone());
        if self.lane.is_none() && !self.sessions.prefer_groups() {
            return alone().await;
        }
        let operation = self.kind.label();
        match self.join(row()).await {
            Reply::Done(answer) => Ok(answer),
            Reply::Alone => alone().await,
            Reply::Unsent(failure) => Err(failure.into_error(operation)),
            // The single statement finds out. If it cannot be sent, the outcome stays unknown.
            Reply::Lost => alone().await.map_err(|error| {
                if error.kind() == StoreErrorKind::Unavailable {
                    StoreError::new(StoreErrorKind::Unknown, operation).with_source(error)
                } else {
                    error
                }
            }),
        }
    }

    async fn join(self: &Arc<Self>, row: R) -> Reply<R::Answer> {
        let (reply, told) = oneshot::channel();
        let has_task = {
            let mut waiting = self.waiting();
            waiting.calls.push_back(Call { row, since: Instant::now(), reply });
            mem::replace(&mut waiting.has_task, true)
        };
        if !has_task {
            self.start();
        }
        told.await.unwrap_or(Reply::Lost)
    }

    /// Starts the task that waits for a connection and sends the next group.
    fn start(self: &Arc<Self>) {
        let since = self.waiting().calls.front().map_or_else(Instant::now, |first| first.since);
        let mut task = Task(Some(Arc::clone(self)));
        self.sessions.runtime().spawn(async move {
            let Some(group) = &task.0 else { return };
            let _only = OptionFuture::from(group.lane.clone().map(Semaphore::acquire_owned)).await;
            let session = group.sessions.enter(group.turn, since).await;
            if let Some(group) = task.0.take() {
                match session {
                    Ok(session) => group.deliver(session).await,
                    // The first call has waited for too long, and the others may not have.
                    Err(_) if since.elapsed() >= group.sessions.patience(group.turn) => {
                        group.go_on(group.not_late());
                    }
                    Err(failure) => group.dismiss(|| Reply::Unsent(failure.clone())),
                }
            }
        });
    }

    async fn deliver(self: &Arc<Self>, mut session: Session) {
        // These calls came before a connection had told of the shards.
        if self.lane.is_none() && self.sessions.citus().is_distributed() {
            return self.dismiss(|| Reply::Alone);
        }
        let (rows, replies) = self.take();
        if rows.is_empty() {
            return;
        }
        let began = Instant::now();
        let Self { sessions, form, kind, .. } = &**self;
        let (sql, until) = (sessions.catalogue().sql(R::STATEMENT, *form), began + sessions.call_timeout());
        let sent =
            session.send(R::kind(&rows).unwrap_or(*kind), sql, |query| R::bind(&rows, query), until).await;
        self.waiting().size.learn(rows.len(), began.elapsed(), sent.is_ok());
        let answers = sent.as_ref().map_or_else(|_| Vec::new(), |found| R::answers(&rows, found));
        let is_lost = matches!(sent, Err(Failure::Is(StoreErrorKind::Unknown | StoreErrorKind::Corrupt, _)));
        let mut answers = answers.into_iter();
        for reply in replies {
            drop(reply.send(match answers.next().flatten() {
                Some(answer) => Reply::Done(answer),
                None if is_lost => Reply::Lost,
                None => Reply::Alone,
            }));
        }
        // Callers that go on at once are in the next group.
        tokio::task::yield_now().await;
        drop(session);
    }

    /// Takes the next group.
    fn take(self: &Arc<Self>) -> (Vec<R>, Vec<ReplyTo<R>>) {
        let (mut rows, mut replies, mut bytes) = (Vec::new(), Vec::new(), 0);
        let mut waiting = self.not_late();
        while let Some(call) = waiting.calls.pop_front() {
            if self.turn >= Turn::Other && call.reply.is_closed() {
                continue;
            }
            bytes += call.row.bytes();
            if rows.len() == waiting.size.rows() || !rows.is_empty() && bytes > MOST_BYTES {
                waiting.calls.push_front(call);
                break;
            }
            rows.push(call.row);
            replies.push(call.reply);
        }
        self.go_on(waiting);
        (rows, replies)
    }

    /// Refuses the calls that have waited for too long, and returns the others.
    fn not_late(&self) -> MutexGuard<'_, Waiting<R>> {
        let patience = self.sessions.patience(self.turn);
        let mut waiting = self.waiting();
        while let Some(late) = waiting.calls.pop_front_if(|call| call.since.elapsed() >= patience) {
            drop(late.reply.send(Reply::Unsent(Failure::unsent(sqlx::Error::PoolTimedOut))));
        }
        waiting
    }

    /// Starts a task for the calls that are left.
    fn go_on(self: &Arc<Self>, mut waiting: MutexGuard<'_, Waiting<R>>) {
        waiting.has_task = !waiting.calls.is_empty();
        if waiting.has_task {
            drop(waiting);
            self.start();
        }
    }

    /// Gives all calls that wait the same reply.
    fn dismiss(&self, reply: impl Fn() -> Reply<R::Answer>) {
        let calls = {
            let mut waiting = self.waiting();
            waiting.has_task = false;
            mem::take(&mut waiting.calls)
        };
        for call in calls {
            drop(call.reply.send(reply()));
        }
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting<R>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A task that waits for a connection. If its runtime ends, each call goes alone.
struct Task<R: Row>(Option<Arc<Group<R>>>);

impl<R: Row> Drop for Task<R> {
    fn drop(&mut self) {
        if let Some(group) = &self.0 {
            group.dismiss(|| Reply::Alone);
        }
    }
}
