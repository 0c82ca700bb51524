//! The store's own connections, and the order in which calls get them.

pub(super) mod call;
mod catalogue;
pub(super) mod checkout;
mod opening;
mod own;
mod priority;
pub(super) mod server_limit;
mod size;

use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::Ordering},
    time::Duration,
};

use idem_core::{Scope, outbox::JobCommits};
use sqlx::postgres::{PgConnection, PgPool};
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, oneshot},
    time::Instant,
};

use crate::{
    connection::{
        CONNECTIONS, Failure, Server, Turn,
        overload::{Overload, bulkhead::Bulkhead},
        server::citus::Citus,
    },
    settings::Settings,
    sql::Catalogue,
};
use checkout::Session;
use opening::Opener;
use own::Own;
use size::usual;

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
    overload: Overload,
    job_commits: JobCommits,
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
        let slots_for_transactions = |has_groups| most.saturating_sub(usual(most, has_groups));
        let bulkhead = Bulkhead::new(slots_for_transactions(true), slots_for_transactions(false));
        let shared = Arc::new(Shared {
            job_commits: JobCommits::default(),
            overload: Overload::new(late_after, settings.call_timeout, bulkhead),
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

    pub(crate) fn overload(&self) -> &Overload {
        &self.0.overload
    }

    /// Waits until a transaction of this scope may take a connection of the pool.
    pub(crate) async fn permit(&self, scope: &Scope) -> Option<OwnedSemaphorePermit> {
        let Overload { bulkhead, backpressure, .. } = self.overload();
        bulkhead.permit(scope, self.0.has_groups(), backpressure).await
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

    /// Opens a connection that is in no pool, for a migration.
    pub(crate) async fn connect(&self) -> Result<PgConnection, Failure> {
        Ok(self.0.opener.connect().await?.detach())
    }
}

impl Shared {
    /// Whether any calls can share a statement. On Citus only those of one scope can.
    fn has_groups(&self) -> bool {
        self.opener.is_direct() && !self.opener.citus.is_distributed()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        let _runtime = self.runtime.enter();
        self.state().idle.clear();
    }
}
