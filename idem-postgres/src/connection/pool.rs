//! The store's own connections, and the order in which calls get them.

pub(super) mod call;
pub(super) mod checkout;
mod opening;
pub(super) mod server_limit;

use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, atomic::Ordering},
    time::Duration,
};

use idem_core::{Scope, outbox::JobCommits};
use sqlx::postgres::{PgConnection, PgPool};
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
    time::{Instant, sleep_until, timeout},
};

use crate::{
    connection::{CONNECTIONS, Failure, Line, Server, Turn, overload::Gate, server::citus::Citus},
    settings::Settings,
    sql::{Catalogue, Form, Sql, Statement},
};
use checkout::Session;
use opening::{Opener, Own};

/// One connection takes a group while the other waits for its commit. More connections would only make the groups smaller.
const USUAL: usize = 2;

/// After a call has waited for this long, the store opens another connection. While the pool has no free place, one of
/// them is closed in each of these spans, and its place goes to the next in the pool's queue.
const STRAIN: Duration = Duration::from_millis(100);

/// After the last such wait, additional connections stay for this long, unless the pool needs their places. Otherwise calls that
/// come in waves would cause a login each.
const KEPT_FOR: Duration = Duration::from_secs(5);

/// The connections that only this store uses. Each takes a place of the application's pool.
///
/// A connection of the application may carry an open transaction, a setting or another role. A claim must not meet them.
#[derive(Clone)]
pub(crate) struct Sessions(Arc<Shared>, Arc<Catalogue>);

struct Shared {
    opener: Opener,
    /// Closes the connections of a store that is dropped outside a runtime.
    runtime: Handle,
    /// The size of the pool.
    most: usize,
    gate: Gate,
    job_commits: JobCommits,
    /// The permits for transactions that all scopes share, where calls have groups and where they have none.
    permits: [Arc<Semaphore>; 2],
    #[cfg(feature = "__test")]
    always_grouped: std::sync::atomic::AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    idle: Vec<Own>,
    /// The connections that exist or are being opened.
    open: usize,
    opening: usize,
    /// The connections whose callers have given up, and whose backends may wait for a standby.
    abandoned: usize,
    /// The moment at which an additional connection last gave its place back.
    returned: Option<Instant>,
    /// The moment at which a call last waited long. While it is set, a task closes the additional connections in time.
    strained: Option<Instant>,
    /// The moment at which a connection last broke. The others may have broken with it.
    broken: Option<Instant>,
    is_closed: bool,
    waiting: BTreeMap<(Turn, u64), oneshot::Sender<Result<Session, Failure>>>,
    arrivals: u64,
}

impl Sessions {
    /// Opens no connection yet. Call it within a runtime, and [`settled`](Self::settled) once the schema is known.
    pub(crate) fn new(pool: &PgPool, settings: &Settings) -> Self {
        let opener = Opener::new(pool, settings);
        let late_after = opener.server.moment().min(Duration::from_secs(1));
        let most = usize::try_from(pool.options().get_max_connections()).unwrap_or(usize::MAX);
        let shared = Arc::new(Shared {
            job_commits: JobCommits::default(),
            gate: Gate::new(late_after, settings.call_timeout),
            // A quarter of the places for transactions stays for scopes that have none.
            permits: [true, false].map(|has_groups| {
                let places = most.saturating_sub(usual(most, has_groups));
                Arc::new(Semaphore::new((places - places.div_ceil(4)).min(Semaphore::MAX_PERMITS)))
            }),
            opener,
            runtime: Handle::current(),
            most,
            #[cfg(feature = "__test")]
            always_grouped: false.into(),
            state: Mutex::default(),
        });
        let sessions = Self(shared, Arc::new(Catalogue::of(settings)));
        // The application's pool closes when all places are returned.
        let (closed, shared) = (pool.close_event(), Arc::downgrade(&sessions.0));
        Handle::current().spawn(async move {
            closed.await;
            if let Some(shared) = shared.upgrade() {
                let mut state = shared.state();
                state.is_closed = true;
                // The calls that wait are told by the loss of their sender.
                drop((mem::take(&mut state.idle), mem::take(&mut state.waiting)));
            }
        });
        sessions
    }

    /// The same connections, for the tables in this schema.
    pub(crate) fn settled(self, schema: &str, catalogue: Catalogue) -> Self {
        self.citus().settle(schema);
        Self(self.0, Arc::new(catalogue))
    }

    pub(crate) fn catalogue(&self) -> &Catalogue {
        &self.1
    }

    /// Ask it for each statement, since the tables can be distributed under a running process.
    pub(crate) fn form(&self) -> Form {
        if self.citus().is_distributed() { Form::Citus } else { Form::Local }
    }

    pub(crate) fn sql(&self, statement: Statement) -> &Sql {
        self.catalogue().sql(statement, self.form())
    }

    /// Whether a call that can go to the server in a group should do so. Alone it is faster if it gets a connection at once, or if no
    /// other call waits for the connection that is being opened.
    pub(crate) fn prefer_groups(&self) -> bool {
        let shared = &self.0;
        if !shared.has_groups() {
            return false;
        }
        #[cfg(feature = "__test")]
        if self.is_always_grouped() {
            return true;
        }
        let state = shared.state();
        let is_next = state.waiting.is_empty() && (state.opening > 0 || state.open < shared.usual());
        state.idle.is_empty() && !is_next
    }

    pub(crate) fn call_timeout(&self) -> Duration {
        self.server().call_timeout
    }

    #[cfg(feature = "__test")]
    pub(crate) fn always_group(&self) {
        self.0.always_grouped.store(true, Ordering::Relaxed);
    }

    #[cfg(feature = "__test")]
    pub(crate) fn is_always_grouped(&self) -> bool {
        self.0.always_grouped.load(Ordering::Relaxed)
    }

    pub(crate) fn is_direct(&self) -> bool {
        self.0.opener.is_direct()
    }

    pub(crate) fn citus(&self) -> &Citus {
        &self.0.opener.citus
    }

    #[cfg(feature = "__test")]
    pub(crate) fn without_names(&self) {
        self.0.opener.is_pooled.store(true, Ordering::Relaxed);
        self.0.opener.has_names.store(false, Ordering::Relaxed);
    }

    /// Whether prepared statements may have names. They may not behind a pooler that does not track them.
    pub(crate) fn has_names(&self) -> bool {
        self.0.opener.has_names.load(Ordering::Relaxed)
    }

    pub(crate) fn server(&self) -> &Arc<Server> {
        &self.0.opener.server
    }

    /// The runtime for a task that other callers wait for.
    pub(crate) fn runtime(&self) -> Handle {
        self.server().home.runtime()
    }

    pub(crate) fn job_commits(&self) -> &JobCommits {
        &self.0.job_commits
    }

    pub(crate) fn gate(&self) -> &Gate {
        &self.0.gate
    }

    /// Waits until a transaction of this scope may take a connection of the pool.
    pub(crate) async fn permit(&self, scope: &Scope) -> Option<OwnedSemaphorePermit> {
        let [with_groups, without] = &self.0.permits;
        self.0.gate.permit(if self.0.has_groups() { with_groups } else { without }, scope).await
    }

    /// How long one attempt waits for a connection of a full pool.
    pub(crate) fn pool_timeout(&self) -> Duration {
        self.call_timeout() * CONNECTIONS
    }

    /// Opens a first connection if only that can tell whether commits have to be confirmed.
    pub(crate) async fn greet(&self) -> Result<(), Failure> {
        if self.server().standby.is_synchronous() && self.server().started() == 0 {
            drop(self.connect().await?);
        }
        Ok(())
    }

    /// How long a call may wait for its turn. After this time nothing was sent. An end and a mark keep their place.
    pub(crate) fn patience(&self, turn: Turn) -> Duration {
        match turn {
            Turn::End | Turn::Mark => Duration::MAX,
            Turn::Other => self.call_timeout() * 2,
            // By default the engine drops a claim after twice the timeout. It has to be answered by then.
            Turn::Ungrouped | Turn::Claim => self.call_timeout() * 3 / 2,
        }
    }

    /// Opens a connection that is in no pool, for a migration.
    pub(crate) async fn connect(&self) -> Result<PgConnection, Failure> {
        Ok(self.0.opener.connect().await?.detach())
    }

    /// Waits for a connection. `since` is the moment at which the call began to wait.
    pub(crate) async fn enter(&self, turn: Turn, since: Instant) -> Result<Session, Failure> {
        loop {
            let mut session = self.next(turn, since).await?;
            if session.is_alive().await {
                return Ok(session);
            }
            if since.elapsed() >= self.patience(turn) {
                return Err(Failure::unsent(sqlx::Error::PoolTimedOut));
            }
        }
    }

    async fn next(&self, turn: Turn, since: Instant) -> Result<Session, Failure> {
        let (tell, mut told) = oneshot::channel();
        {
            let mut state = self.0.state();
            if state.is_closed {
                return Err(Failure::unsent(sqlx::Error::PoolClosed));
            }
            // During an outage, no connection comes to take away the calls that have given up.
            if state.arrivals.is_multiple_of(1024) {
                state.waiting.retain(|_, waiting| !waiting.is_closed());
            }
            let number = state.arrivals;
            state.arrivals += 1;
            state.waiting.insert((turn, number), tell);
        }
        loop {
            self.serve(since.elapsed() >= STRAIN);
            match timeout(STRAIN, &mut told).await {
                Ok(Ok(answer)) => return answer,
                Ok(Err(_)) => return Err(Failure::unsent(sqlx::Error::PoolClosed)),
                Err(_) if since.elapsed() >= self.patience(turn) => {
                    return Err(Failure::unsent(sqlx::Error::PoolTimedOut));
                }
                Err(_) => {}
            }
        }
    }

    /// Gives idle connections to the calls that wait, and opens another one if there are too few.
    fn serve(&self, is_strained: bool) {
        let last = if self.0.gate.is_late(&Line::Pool) { Turn::Other } else { Turn::Claim };
        let mut state = self.0.state();
        while let Some(own) = state.idle.pop() {
            let Some(waiting) = state.waiting.first_entry().filter(|first| first.key().0 <= last) else {
                state.idle.push(own);
                return;
            };
            // A caller that has gone away does not take the connection.
            if let Err(Ok(mut session)) =
                waiting.remove().send(Ok(Session { sessions: self.clone(), own: Some(own) }))
            {
                state.idle.extend(session.own.take());
            }
        }
        let is_short = state.open < self.0.usual() || is_strained && state.opening == 0;
        // A quarter of the pool stays for transactions.
        let has_room = state.open + state.abandoned < self.0.most - self.0.most / 4;
        if is_short && has_room && state.waiting.first_key_value().is_some_and(|((turn, _), _)| *turn <= last)
        {
            state.open += 1;
            state.opening += 1;
            let is_first = state.open > self.0.usual() && state.strained.replace(Instant::now()).is_none();
            drop(state);
            if is_first {
                self.runtime().spawn(close_additional(Arc::downgrade(&self.0)));
            }
            self.opened(None);
        }
    }

    /// Opens a connection, in the place of an old one if there is one.
    fn opened(&self, old: Option<Own>) {
        let opened = Err(Failure::unsent(sqlx::Error::PoolClosed));
        let mut opening = Opening { sessions: self.clone(), arrivals: self.0.state().arrivals, opened };
        self.runtime().spawn(async move {
            opening.opened = opening.sessions.0.opener.open(old.map(|own| own.place)).await;
            drop(opening);
        });
    }

    fn abandon(&self, mut own: Own) {
        let sessions = self.clone();
        self.runtime().spawn(async move {
            sessions.server().outwait(&mut own.place, own.started).await;
            drop(own);
            sessions.0.state().abandoned -= 1;
        });
    }

    /// Takes a connection back.
    fn release(&self, own: Own) {
        let shared = &self.0;
        let mut state = shared.state();
        if !own.is_ready {
            state.broken = Some(Instant::now());
        }
        let is_additional = state.open - state.opening > shared.usual() && !shared.keeps_additional(&state);
        let is_due = |since: Option<Instant>| since.is_none_or(|since| since.elapsed() >= STRAIN);
        let is_spare = is_due(state.returned) && (state.waiting.is_empty() || self.server().is_busy());
        if own.is_awaited && self.server().standby.is_synchronous() {
            state.open -= 1;
            state.abandoned += 1;
            drop(state);
            self.abandon(own);
        } else if is_additional && (state.idle.len() >= shared.usual() || is_spare) || state.is_closed {
            state.open -= 1;
            state.returned = Some(Instant::now());
        } else if own.is_ready && own.opened.elapsed() < shared.opener.lifetime() {
            state.idle.push(own);
            drop(state);
            self.serve(false);
        } else {
            state.opening += 1;
            drop(state);
            self.opened(Some(own));
        }
    }
}

impl Shared {
    /// Whether any calls can share a statement. On Citus only those of one scope can.
    fn has_groups(&self) -> bool {
        self.opener.is_direct() && !self.opener.citus.is_distributed()
    }

    fn keeps_additional(&self, state: &State) -> bool {
        state.strained.is_some_and(|at| at.elapsed() < KEPT_FOR) && !self.opener.server.is_busy()
    }

    fn usual(&self) -> usize {
        usual(self.most, self.has_groups())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Closes the additional connections that are idle, once they are no longer kept. The others are closed when they come back.
async fn close_additional(shared: Weak<Shared>) {
    loop {
        sleep_until(Instant::now() + STRAIN).await;
        let Some(shared) = shared.upgrade() else { return };
        let mut state = shared.state();
        if shared.keeps_additional(&state) {
            continue;
        }
        while state.open - state.opening > shared.usual() && state.idle.pop().is_some() {
            state.open -= 1;
        }
        state.strained = None;
        return;
    }
}

/// The number of connections while no call waits long. Without groups, each call needs a connection for itself.
fn usual(most: usize, has_groups: bool) -> usize {
    if has_groups { USUAL.min(most / 2) } else { most / 2 }.max(1)
}

impl Drop for Shared {
    fn drop(&mut self) {
        let _runtime = self.runtime.enter();
        self.state().idle.clear();
    }
}

/// A connection that is being opened. If its task ends early, the connection does not count any more.
struct Opening {
    sessions: Sessions,
    /// The number of calls that had arrived before.
    arrivals: u64,
    opened: Result<Own, Failure>,
}

impl Drop for Opening {
    fn drop(&mut self) {
        let failure = Failure::unsent(sqlx::Error::PoolClosed);
        let mut state = self.sessions.0.state();
        state.opening -= 1;
        match mem::replace(&mut self.opened, Err(failure)) {
            Ok(own)
                if !state.is_closed
                    && (state.open <= self.sessions.0.usual()
                        || !state.waiting.is_empty()
                        || self.sessions.0.keeps_additional(&state)) =>
            {
                state.idle.push(own);
                drop(state);
                self.sessions.serve(false);
            }
            Ok(_) => state.open -= 1,
            Err(failure) => {
                state.open -= 1;
                // No connection is left that could serve the calls. Those that came later have a try of their own.
                if state.open == state.opening {
                    let earlier = state.waiting.extract_if(.., |(_, number), _| *number < self.arrivals);
                    for (_, waiting) in earlier {
                        drop(waiting.send(Err(failure.clone())));
                    }
                    drop(state);
                    self.sessions.serve(false);
                }
            }
        }
    }
}
