//! The store, which puts keys, outbox and inbox on one connection pool.

use std::{
    fmt,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use idem_core::error::StoreError;
use sqlx::postgres::{PgPool, PgPoolOptions};

use crate::{
    connection::{Connected, Sessions, connecting},
    inbox::Inbox,
    keys::{group::Groups, parts::Parts, sql::Sql},
    outbox::Outbox,
    schema,
    settings::Settings,
};

/// Stores idempotency keys in a Postgres table. Clones share their connections.
///
/// # Cancel safety
///
/// A dropped call may still take effect. Its connection is closed and not reused, so that it cannot delay another call.
#[derive(Clone)]
pub struct PostgresStore {
    pub(crate) pool: PgPool,
    pub(crate) settings: Settings,
    pub(crate) sessions: Sessions,
    pub(crate) groups: Groups,
    pub(crate) sql: Arc<Sql>,
    pub(crate) parts: Arc<Parts>,
    pub(crate) inbox: Inbox,
    pub(crate) outbox: Outbox,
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
        let sql =
            Arc::new(Sql::of(&settings.qualified(), &settings.beside("late"), &settings.beside("decision")));
        let names = sessions.names();
        let (inbox, outbox) = (Inbox::of(&settings, names), Outbox::of(&settings, names));
        let groups = Groups::new(&sessions, &settings);
        let parts = Arc::new(Parts::of(&settings, &sql));
        Ok(Self { pool, settings, sessions, groups, sql, parts, inbox, outbox, next_table: Arc::default() })
    }

    /// Connects a store that has its own pool of at most 32 connections.
    ///
    /// # Errors
    /// `Unavailable` if no connection can be made. `Invalid` if the URL is malformed, or if the server refuses the user or the
    /// database in it. Also as for [`with`](Self::with).
    pub async fn connect(url: &str) -> Result<Self, StoreError> {
        let options = PgPoolOptions::new().max_connections(32).acquire_timeout(Duration::from_secs(5));
        Self::new(options.connect(url).await.map_err(connecting)?).await
    }

    /// The connection pool, for your own statements.
    pub fn pool(&self) -> &PgPool {
        &self.pool
    }

    /// The name and the text of every statement, to measure and prepare them by hand. Not a stable interface.
    #[doc(hidden)]
    pub fn statements(&self) -> Vec<(&'static str, String)> {
        let own = self.sql.each().into_iter().chain(self.parts.sql.each()).chain(self.groups.statements());
        let all = own.chain(self.inbox.statements()).chain(self.outbox.statements());
        all.map(|(name, text)| (name, text.to_owned())).collect()
    }

    /// Sends every call in a group that can go in one, to test the groups. Not a stable interface.
    #[doc(hidden)]
    pub fn always_group(&self) {
        self.sessions.always_group();
    }

    /// Sends every statement as behind a pooler that does not track names. Not a stable interface.
    #[doc(hidden)]
    pub fn without_names(&self) {
        self.sessions.without_names();
    }
}

impl Connected for PostgresStore {
    fn sessions(&self) -> &Sessions {
        &self.sessions
    }
}

/// Shows the name of the table, and nothing of the server's address.
impl fmt::Debug for PostgresStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresStore").field("table", &self.settings.qualified()).finish_non_exhaustive()
    }
}
