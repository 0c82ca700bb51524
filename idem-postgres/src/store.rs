//! The store, which puts keys, outbox and inbox on one connection pool.

use std::{
    fmt,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use idem_core::error::{StoreError, StoreErrorKind};
use sqlx::{
    Connection as _, Postgres, Transaction,
    postgres::{PgPool, PgPoolOptions},
};
use tokio::{
    runtime::Handle,
    time::{Instant, timeout},
};

use crate::{
    citus::Scopes,
    connection::{Call, Failure, Hosts, Kind, Sessions, Tx, connecting},
    inbox::Inbox,
    keys::{parts::Parts, write_set::Shared},
    outbox::Outbox,
    schema,
    settings::Settings,
    sql::{Catalogue, Statement},
};

/// How long the default pool waits for a connection, and for a rollback.
const POOL_TIMEOUT: Duration = Duration::from_secs(5);
const TESTED_FOR: Duration = Duration::from_millis(20);

/// Stores idempotency keys in a Postgres table. Clones share their connections.
///
/// # Cancel safety
///
/// A dropped call may still take effect. Its connection is closed and not reused, so that it cannot delay another call.
#[derive(Clone)]
pub struct PostgresStore {
    pub(crate) pool: PgPool,
    pub(crate) settings: Arc<Settings>,
    pub(crate) sessions: Sessions,
    pub(crate) groups: Arc<Scopes>,
    pub(crate) parts: Arc<Parts>,
    pub(crate) write_sets: Arc<Shared>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) outbox: Arc<Outbox>,
    /// Counts the sweeps; selects the table that the next one begins with.
    pub(crate) next_table: Arc<AtomicUsize>,
}

impl PostgresStore {
    /// Creates a store over your pool, with the default [`Settings`].
    ///
    /// # Errors
    /// As for [`with`](Self::with).
    pub async fn new(pool: PgPool) -> Result<Self, StoreError> {
        Self::with(pool, Settings::new()).await
    }

    /// Creates a store over your pool, and finds the schema of its tables.
    ///
    /// This is the schema that [`Settings::schema`] names; then the call does not ask the server. Otherwise it is the schema of the
    /// search path that has the tables already, or, without tables, the first schema of the search path. Every statement names
    /// this schema, so a search path that changes later cannot lead to other tables.
    ///
    /// # Errors
    /// `Invalid` if several schemas have such tables, or one outside the search path: name the right one with
    /// [`Settings::schema`]. Also if the search path has no schema. `Unavailable`, `Unknown`: call it again.
    pub async fn with(pool: PgPool, settings: Settings) -> Result<Self, StoreError> {
        let sessions = Sessions::new(&pool, &settings);
        let settings = schema::settled(&sessions, settings).await?;
        let schema = settings.schema.clone().unwrap_or_default();
        Ok(Self::of(pool, sessions.settled(&schema, Catalogue::of(&settings)), settings))
    }

    pub(crate) fn of(pool: PgPool, sessions: Sessions, settings: Settings) -> Self {
        let (inbox, outbox) = (Inbox::of(&settings, &sessions), Outbox::of(&settings, &sessions));
        Self {
            pool,
            settings: Arc::new(settings),
            groups: Arc::new(Scopes::new(&sessions)),
            parts: Arc::default(),
            write_sets: Arc::default(),
            inbox: Arc::new(inbox),
            outbox: Arc::new(outbox),
            next_table: Arc::default(),
            sessions,
        }
    }

    /// Connects a store that has its own pool of at most 32 connections. Beside any pool, a store has up to
    /// three short-lived ones.
    ///
    /// The URL may name several [`Hosts`]. The pool then follows the primary.
    ///
    /// # Errors
    /// `Unavailable` if no connection can be made. `Invalid` if the URL is malformed, or if the server refuses the user or the
    /// database in it. Also as for [`with`](Self::with).
    pub async fn connect(url: &str) -> Result<Self, StoreError> {
        let (hosts, pool): (Hosts, _) = (url.parse()?, Self::pool_options());
        let most = pool.get_max_connections() - u32::from(hosts.are_several());
        Self::connect_with(hosts, pool.max_connections(most), Settings::new()).await
    }

    /// Like [`connect`](Self::connect), with your settings. Start from [`pool_options`](Self::pool_options).
    ///
    /// With several hosts, one connection beside the pool watches the primary.
    ///
    /// # Errors
    /// As for [`connect`](Self::connect).
    pub async fn connect_with(
        hosts: Hosts,
        pool: PgPoolOptions,
        settings: Settings,
    ) -> Result<Self, StoreError> {
        let pool = pool.connect_with(Box::pin(hosts.primary()).await?).await.map_err(connecting)?;
        let store = Self::with(pool, settings).await?;
        if hosts.are_several() {
            Handle::current().spawn(hosts.follow(Arc::downgrade(store.sessions.server())));
        }
        Ok(store)
    }

    /// The options of the pool that [`connect`](Self::connect) makes: 32 connections, and 5 s to get one.
    ///
    /// Its `after_release` hook closes a connection if the rollback of a dropped transaction gets no answer
    /// within 5 s. Otherwise a silent server would keep that place of the pool for ever.
    ///
    /// sqlx tests each connection that returns. The `before_acquire` hook tests it again only after 20 ms. If you
    /// replace this hook, turn `test_before_acquire` on.
    pub fn pool_options() -> PgPoolOptions {
        let options = PgPoolOptions::new().test_before_acquire(false).before_acquire(|connection, age| {
            Box::pin(async move {
                if age.idle_for >= TESTED_FOR {
                    connection.ping().await?;
                }
                Ok(true)
            })
        });
        options.max_connections(32).acquire_timeout(POOL_TIMEOUT).after_release(|connection, _| {
            Box::pin(async move {
                if connection.should_flush() {
                    timeout(POOL_TIMEOUT, connection.ping())
                        .await
                        .map_err(|_| sqlx::Error::PoolTimedOut)??;
                }
                Ok(true)
            })
        })
    }

    /// Commits a transaction of yours, such as a consumer's, within [`Settings::call_timeout`].
    ///
    /// sqlx's own `commit` also succeeds if an earlier error has rolled the transaction back, or if the wait for a
    /// synchronous standby was cancelled. This one does not, and it overrides `synchronous_commit = off`. It
    /// costs one more round trip, and two with such a standby.
    ///
    /// # Errors
    /// `Unknown` if the transaction may be committed: do not acknowledge its event. After any other error nothing
    /// was done. `Invalid` if a savepoint is still open.
    ///
    /// # Cancel safety
    /// A dropped call may have committed.
    pub async fn commit(&self, tx: Transaction<'static, Postgres>) -> Result<(), StoreError> {
        let failed = |failure: Failure| failure.into_error("commit");
        let refused = |kind, reason: &'static str| Err(StoreError::new(kind, "commit").because(reason));
        if !tx.is_in_transaction() {
            return refused(StoreErrorKind::Unavailable, "transaction rolled back");
        }
        let joined = Tx::join(&self.sessions, tx, Statement::BeforeCommit, |query| query);
        let (tx, _) = joined.await.map_err(failed)?;
        if tx.has_savepoint() {
            return refused(StoreErrorKind::Invalid, "a savepoint is still open");
        }
        self.sessions.greet().await.map_err(failed)?;
        tx.commit(Instant::now() + self.settings.call_timeout).await.map_err(failed)
    }

    /// The connection pool, for your own statements.
    pub fn pool(&self) -> &PgPool {
        &self.pool
    }

    pub(crate) fn call(&self, kind: Kind) -> Call<'_> {
        Call::start(&self.sessions, kind)
    }
}

/// Shows the name of the table, and nothing of the server's address.
impl fmt::Debug for PostgresStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresStore").field("table", &self.settings.qualified()).finish_non_exhaustive()
    }
}
