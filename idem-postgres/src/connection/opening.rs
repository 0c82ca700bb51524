//! Opens the store's own connections.

use std::{
    mem,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use sqlx::{
    Connection as _, Postgres,
    pool::PoolConnection,
    postgres::{PgConnection, PgPool},
};
use tokio::time::{Instant, timeout};

use crate::{connection::Failure, settings::Settings};

/// The settings of a direct connection.
///
/// A group's plan is made once, perhaps while the table is empty. These settings make it use the primary key, also when the table
/// has grown.
const PLANS: [(&str, &str); 6] = [
    ("plan_cache_mode", "force_generic_plan"),
    ("enable_seqscan", "off"),
    ("enable_bitmapscan", "off"),
    ("enable_hashjoin", "off"),
    ("enable_mergejoin", "off"),
    ("jit", "off"),
];

/// A connection of the store, in its place of the application's pool.
pub(super) struct Own {
    pub(super) place: PoolConnection<Postgres>,
    pub(super) opened: Instant,
    /// The moment at which the last statement was sent that it answered.
    pub(super) used: Instant,
    /// Whether its last statement was answered.
    pub(super) is_ready: bool,
    /// Whether it has sent no statement yet.
    pub(super) is_new: bool,
}

pub(super) struct Opener {
    application: PgPool,
    /// Connects as the application's pool does, with its hooks.
    own: PgPool,
    settings: Vec<(&'static str, String)>,
    is_pooled: AtomicBool,
    pub(super) has_names: Arc<AtomicBool>,
}

impl Opener {
    pub(super) fn new(application: &PgPool, settings: &Settings) -> Self {
        // One for a store that has no place in the pool, and one for a migration.
        let options = application.options().clone().min_connections(0).max_connections(2);
        let own = options
            .acquire_timeout(settings.call_timeout)
            .idle_timeout(None)
            .max_lifetime(None)
            .connect_lazy_with((*application.connect_options()).clone());
        let mut all: Vec<_> = PLANS.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        all.push(("default_transaction_isolation", "read committed".to_owned()));
        // The server gives a statement up before its caller does, so that the caller knows that it was not done.
        all.push(("statement_timeout", format!("{}ms", (settings.call_timeout * 9 / 10).as_millis().max(1))));
        Self {
            application: application.clone(),
            own,
            settings: all,
            is_pooled: AtomicBool::new(false),
            has_names: Arc::default(),
        }
    }

    /// Whether the connections lead to the server and not to a pooler.
    pub(super) fn is_direct(&self) -> bool {
        !self.is_pooled.load(Ordering::Relaxed)
    }

    pub(super) fn without_names(&self) {
        self.is_pooled.store(true, Ordering::Relaxed);
        self.has_names.store(false, Ordering::Relaxed);
    }

    pub(super) fn lifetime(&self) -> Duration {
        self.application.options().get_max_lifetime().unwrap_or(Duration::MAX)
    }

    /// Opens a connection in a place of the application's pool, or in a place that the store has already.
    pub(super) async fn open(&self, place: Option<PoolConnection<Postgres>>) -> Result<Own, Failure> {
        let has_room = self.application.options().get_max_connections() > 1;
        // The only place stays free for the application.
        let place = match place.filter(|_| has_room) {
            None if has_room => Some(self.application.acquire().await.map_err(Failure::unsent)?),
            place => place,
        };
        let opened = Instant::now();
        let mut new = self.connect().await?;
        let place = if let Some(mut place) = place {
            place.close_on_drop();
            let old = mem::replace(&mut *place, new.detach());
            drop(timeout(Duration::from_secs(1), old.close()).await);
            place
        } else {
            new.close_on_drop();
            new
        };
        Ok(Own { place, opened, used: opened, is_ready: true, is_new: true })
    }

    pub(super) async fn connect(&self) -> Result<PoolConnection<Postgres>, Failure> {
        if self.is_direct() {
            let options = (*self.application.connect_options()).clone();
            self.own.set_connect_options(
                options.options(self.settings.iter().map(|(name, value)| (name, value))),
            );
            match self.soon(self.planned()).await {
                Ok(Some(connection)) => {
                    self.has_names.store(true, Ordering::Relaxed);
                    return Ok(connection);
                }
                // A pooler refuses or ignores the settings.
                Ok(None) => {}
                Err(sqlx::Error::Database(refusal)) if refusal.code().as_deref() == Some("08P01") => {}
                Err(error) => return Err(Failure::unsent(error)),
            }
            let mut connection = self.plain().await?;
            connection.close_on_drop();
            let are_tracked = match self.soon(are_names_tracked(&mut connection)).await {
                // Another client has left a statement with the same name.
                Err(sqlx::Error::Database(_)) => false,
                are_tracked => are_tracked.map_err(Failure::unsent)?,
            };
            self.is_pooled.store(true, Ordering::Relaxed);
            self.has_names.store(are_tracked, Ordering::Relaxed);
        }
        self.plain().await
    }

    /// Waits for the answer as long as for a connection.
    async fn soon<T>(
        &self,
        answer: impl Future<Output = Result<T, sqlx::Error>> + Send,
    ) -> Result<T, sqlx::Error> {
        let limit = self.own.options().get_acquire_timeout();
        timeout(limit, answer).await.unwrap_or(Err(sqlx::Error::PoolTimedOut))
    }

    async fn plain(&self) -> Result<PoolConnection<Postgres>, Failure> {
        self.own.set_connect_options((*self.application.connect_options()).clone());
        self.own.acquire().await.map_err(Failure::unsent)
    }

    /// Connects, and returns the connection if the settings have reached the server.
    async fn planned(&self) -> Result<Option<PoolConnection<Postgres>>, sqlx::Error> {
        let mut connection = self.own.acquire().await?;
        connection.close_on_drop();
        let mode =
            sqlx::query_scalar::<_, String>("SELECT current_setting('plan_cache_mode')").persistent(false);
        let mode = mode.fetch_one(&mut *connection).await?;
        Ok((mode == "force_generic_plan").then_some(connection))
    }
}

/// Whether the pooler tracks named statements and sends them to one server.
///
/// `PgBouncer` does both since version 1.21, and gives each statement a name of its own. Another pooler may send each statement that
/// begins with `WITH` to a standby, but it does not divide a transaction.
async fn are_names_tracked(connection: &mut PgConnection) -> Result<bool, sqlx::Error> {
    let mut transaction = connection.begin().await?;
    let query = "SELECT EXISTS (SELECT FROM pg_prepared_statements WHERE name LIKE 'PGBOUNCER%')";
    let are_tracked = sqlx::query_scalar(query).fetch_one(&mut *transaction).await?;
    // Otherwise the name stays on the server's connection, and the next client gets it.
    transaction.clear_cached_statements().await?;
    transaction.rollback().await?;
    Ok(are_tracked)
}
