//! A journal in the application's own Postgres.

use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use idem_core::{
    error::{StoreError, StoreErrorKind},
    store::__private::api_roles,
};
use sqlx::{FromRow, PgPool, Row as _, postgres::PgRow};
use tokio::time::Instant;

use super::{
    CREATE, Database, Value, corrupt,
    layout::{CONVERT, Layout},
};
use crate::clock::{from_millis, whole};

mod connection;

use connection::{Connections, Kind};

/// A journal in a table of Postgres, for any number of processes and machines.
///
/// The table is `idem_intent`. An intent is as safe as the database's commits, so leave `fsync` on. With a
/// synchronous standby, a call returns only data that has reached the standby.
///
/// The times in the entries follow the database's clock. This process reads that clock once, when it opens
/// the journal, and from then on adds the time that has passed by its own clock.
///
/// Each call is a transaction of its own, and works behind a pooler. If the pool gives the journal a
/// connection that is inside a transaction, is read-only or does not respond, the journal closes that
/// connection. Opening the journal briefly needs one connection in addition to the pool's.
#[derive(Clone, Debug)]
pub struct PostgresJournal {
    connections: Connections,
    /// The quoted name of the table with its schema, so that a search path that changes later cannot lead to another table.
    table: String,
    /// The database's time of day, and when this process read it.
    opened_at: SystemTime,
    since: Instant,
}

const FIND_SCHEMA: &str = "WITH found AS (
      SELECT n.nspname::text AS name, has_schema_privilege(n.oid, 'USAGE') AS is_usable
      FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
      WHERE c.relname = 'idem_intent' AND c.relpersistence <> 't')
    SELECT current_schema()::text, current_schemas(false)::text[],
      ARRAY(SELECT name FROM found WHERE is_usable ORDER BY 1),
      ARRAY(SELECT name FROM found WHERE NOT is_usable ORDER BY 1)";

/// Also the limit for the conversion of an old table, which rewrites rows.
const LONGEST_CALL: Duration = Duration::from_hours(1);

impl PostgresJournal {
    /// Opens the journal in the schema of the search path that has its table. If no schema has one, creates the table in the first
    /// schema of the search path.
    ///
    /// The journal has whole requests and responses, and sends them as your pool does. So give that pool TLS.
    ///
    /// # Errors
    /// `Invalid` if several schemas have such a table, or one outside the search path, or only one that this
    /// role may not use: use [`open_in`](Self::open_in) with the right one. Also if the search path has no
    /// schema. Otherwise as for [`open_in`](Self::open_in).
    pub async fn open(pool: PgPool) -> Result<Self, StoreError> {
        let refused = |reason| Err(StoreError::new(StoreErrorKind::Invalid, "open").because(reason));
        let fresh = Connections::fresh(&pool);
        let (first, path, found, hidden): (Option<String>, Vec<String>, Vec<String>, Vec<String>) =
            ask(&fresh, FIND_SCHEMA, &[]).await?;
        match (found.as_slice(), first) {
            ([], _) if !hidden.is_empty() => refused(format!(
                "there is a table idem_intent in {hidden:?}, which this role may not use: grant it USAGE on \
                 that schema, or name the schema of a new journal with PostgresJournal::open_in"
            )),
            ([], Some(first)) => Self::prepare(pool, fresh, &first).await,
            ([], None) => {
                refused("the search path has no schema that this role may use: create one".to_owned())
            }
            ([only], _) if path.contains(only) => Self::prepare(pool, fresh, only).await,
            _ => refused(format!(
                "there is a table idem_intent in {found:?}, and the search path is {path:?}: \
                 name the schema of this journal with PostgresJournal::open_in"
            )),
        }
    }

    /// Opens the journal in this schema, and creates the table if it is missing. Converts a table from before
    /// release 0.1.0.
    ///
    /// Some database hosts serve a public API with the roles `anon`, `authenticated`, `anonymous` and
    /// `web_anon`. This call revokes their grants on the table, unless the schema or row level security
    /// already shuts them out.
    ///
    /// # Errors
    /// * `Unavailable` if the database does not respond within 10 seconds, or refuses a statement.
    /// * `Invalid` if row level security hides intents from the pool's role, since their names would get new
    ///   keys.
    /// * `Invalid` if the table has an unknown or newer format.
    /// * `Invalid` if the call cannot safely revoke the grants of the public roles. The error has the
    ///   statements to run.
    pub async fn open_in(pool: PgPool, schema: &str) -> Result<Self, StoreError> {
        let fresh = Connections::fresh(&pool);
        Self::prepare(pool, fresh, schema).await
    }

    /// How long one call may take, with its wait for a connection; default 10 seconds. A time above an hour
    /// counts as an hour.
    #[must_use]
    pub fn call_timeout(mut self, call_timeout: Duration) -> Self {
        self.connections.call_timeout = call_timeout.min(LONGEST_CALL);
        self
    }

    async fn prepare(pool: PgPool, fresh: Connections, schema: &str) -> Result<Self, StoreError> {
        let table = format!("\"{}\".idem_intent", schema.replace('"', "\"\""));
        let sql = "SELECT to_regclass($1) IS NOT NULL, coalesce(row_security_active(to_regclass($1)), false),
            (extract(epoch FROM clock_timestamp()) * 1000)::bigint";
        let (is_there, is_filtered, theirs): (bool, bool, i64) =
            ask(&fresh, sql, &[Value::Text(table.clone())]).await?;
        if is_filtered {
            return Err(StoreError::new(StoreErrorKind::Invalid, "open").because(
                "row level security hides intents from this role: disable it, or give the role BYPASSRLS",
            ));
        }
        let opened_at = from_millis(theirs.unsigned_abs());
        let mut journal = Self { connections: fresh, table, opened_at, since: Instant::now() };
        let create = CREATE.replace("{bytes}", "bytea");
        // Two processes that create the table at the same time can disturb each other. The second try finds the table.
        if !is_there && journal.run(Kind::Script, &create, &[]).await.is_err() {
            journal.run(Kind::Script, &create, &[]).await?;
        }
        if journal.layout().await? == Layout::Legacy {
            journal.connections.call_timeout = LONGEST_CALL;
            // It fails if another process has converted the table first.
            let sql = format!("SET LOCAL lock_timeout = '10s'; {CONVERT}; {create}");
            if let Err(error) = journal.run(Kind::Script, &sql, &[]).await
                && journal.layout().await? == Layout::Legacy
            {
                return Err(error);
            }
        }
        journal.end_exposure(schema).await?;
        Ok(Self { connections: Connections::new(pool), ..journal })
    }

    /// Revokes the grants of the roles with which a generated API serves the public.
    async fn end_exposure(&self, schema: &str) -> Result<(), StoreError> {
        let list = async |array: String| {
            let names = [schema, "idem_intent"].map(|name| Value::Text(name.to_owned()));
            ask::<(Vec<String>,)>(&self.connections, &format!("SELECT {array}"), &names)
                .await
                .map(|(list,)| list)
        };
        let revocations = list(api_roles::revocations()).await?;
        if revocations.is_empty() {
            return Ok(());
        }
        let dependants = list(api_roles::dependants()).await?;
        if dependants.is_empty() {
            // This role may not be the owner, or another process may be faster. Only the outcome counts.
            drop(self.connections.run(Kind::Script, &revocations.join("; "), &[]).await);
        }
        let left = list(api_roles::revocations()).await?;
        api_roles::refusal(&left, &dependants, &list(api_roles::grantors()).await?)
            .map_or(Ok(()), |reason| Err(StoreError::new(StoreErrorKind::Invalid, "open").because(reason)))
    }

    async fn layout(&self) -> Result<Layout, StoreError> {
        let sql = "SELECT ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = to_regclass($1))";
        let (columns,): (Vec<String>,) =
            ask(&self.connections, sql, &[Value::Text(self.table.clone())]).await?;
        Layout::of(&columns)
    }

    /// Runs the statement as Postgres reads it, with the full name of the table.
    async fn run(&self, kind: Kind, sql: &str, values: &[Value]) -> Result<(u64, Vec<PgRow>), StoreError> {
        let sql = sql.replace('?', "$").replace(" idem_intent ", &format!(" {} ", self.table));
        self.connections.run(kind, &sql, values).await
    }
}

/// Reads one row from the catalog.
async fn ask<T>(connections: &Connections, sql: &str, values: &[Value]) -> Result<T, StoreError>
where
    T: for<'r> FromRow<'r, PgRow>,
{
    let (_, rows) = connections.run(Kind::Catalog, sql, values).await?;
    rows.first().ok_or(sqlx::Error::RowNotFound).and_then(T::from_row).map_err(corrupt)
}

#[async_trait]
impl Database for PostgresJournal {
    fn now(&self) -> SystemTime {
        whole(self.opened_at + self.since.elapsed())
    }

    async fn write(&self, sql: &'static str, values: Vec<Value>, _: bool) -> Result<usize, StoreError> {
        let (written, _) = self.run(Kind::Write, sql, &values).await?;
        Ok(usize::try_from(written).unwrap_or(usize::MAX))
    }

    async fn read(&self, sql: &'static str, values: Vec<Value>) -> Result<Vec<Vec<u8>>, StoreError> {
        let (_, rows) = self.run(Kind::Read, sql, &values).await?;
        rows.iter().map(|row| row.try_get_unchecked(0).map_err(corrupt)).collect()
    }
}

#[cfg(test)]
mod tests;
