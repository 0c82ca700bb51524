//! A journal in the application's own Postgres.

use std::time::SystemTime;

use async_trait::async_trait;
use idem_core::error::{StoreError, StoreErrorKind};
use sqlx::{AssertSqlSafe, PgPool, Row as _, postgres::PgArguments, query::Query};

use tokio::time::Instant;

use super::{
    CREATE, Database, Value,
    layout::{CONVERT, Layout},
};
use crate::clock::{from_millis, whole};

/// A journal in a table of Postgres, for any number of processes and machines.
///
/// An intent is as safe as the database's commits, so leave `fsync` and `synchronous_commit` on. The table is `idem_intent`.
/// Entries use the database's time of day. This process reads it once, when it opens the journal, and then counts itself.
#[derive(Clone, Debug)]
pub struct PostgresJournal(Postgres);

#[derive(Clone, Debug)]
struct Postgres {
    pool: PgPool,
    /// The quoted name of the table with its schema, so that a search path that changes later cannot lead to another table.
    table: String,
    /// The database's time of day, and when this process read it.
    opened_at: SystemTime,
    since: Instant,
}

const FIND_SCHEMA: &str = "SELECT current_schema()::text, current_schemas(false)::text[],
    ARRAY(SELECT n.nspname::text FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
          WHERE c.relname = 'idem_intent' AND has_schema_privilege(n.oid, 'USAGE') ORDER BY 1)";

impl PostgresJournal {
    /// Opens the journal in the schema of the search path that has its table. If no schema has one, creates the table in the first
    /// schema of the search path.
    ///
    /// # Errors
    /// `Invalid` if several schemas have such a table, or one outside the search path: use [`open_in`](Self::open_in) with the
    /// right one. Also if the search path has no schema. Otherwise as for [`open_in`](Self::open_in).
    pub async fn open(pool: PgPool) -> Result<Self, StoreError> {
        let refused = |reason| Err(StoreError::new(StoreErrorKind::Invalid, "open").because(reason));
        let (first, path, found): (Option<String>, Vec<String>, Vec<String>) =
            sqlx::query_as(FIND_SCHEMA).fetch_one(&pool).await.map_err(failed)?;
        match (found.as_slice(), first) {
            ([], Some(first)) => Self::open_in(pool, &first).await,
            ([], None) => {
                refused("the search path has no schema that this role may use: create one".to_owned())
            }
            ([only], _) if path.contains(only) => Self::open_in(pool, only).await,
            _ => refused(format!(
                "there is a table idem_intent in {found:?}, and the search path is {path:?}: \
                 name the schema of this journal with PostgresJournal::open_in"
            )),
        }
    }

    /// Opens the journal in this schema, and creates the table if it is missing. Converts a table of 7dc7878.
    ///
    /// # Errors
    /// `Unavailable` if the database does not answer, or refuses a statement. `Invalid` if row level security hides intents from
    /// this role, since their names would get new keys, or if the table has an unknown or newer format.
    pub async fn open_in(pool: PgPool, schema: &str) -> Result<Self, StoreError> {
        let table = format!("\"{}\".idem_intent", schema.replace('"', "\"\""));
        let sql = "SELECT to_regclass($1) IS NOT NULL, coalesce(row_security_active(to_regclass($1)), false),
            (extract(epoch FROM clock_timestamp()) * 1000)::bigint";
        let (is_there, is_filtered, theirs): (bool, bool, i64) =
            sqlx::query_as(sql).bind(&table).fetch_one(&pool).await.map_err(failed)?;
        if is_filtered {
            return Err(StoreError::new(StoreErrorKind::Invalid, "open").because(
                "row level security hides intents from this role: disable it, or give the role BYPASSRLS",
            ));
        }
        let opened_at = from_millis(theirs.unsigned_abs());
        let journal = Postgres { pool, table, opened_at, since: Instant::now() };
        if !is_there {
            let create = || sqlx::raw_sql(journal.named(&CREATE.replace("{bytes}", "bytea")));
            // Two processes that create the table at the same time can disturb each other. The second try finds the table.
            if create().execute(&journal.pool).await.is_err() {
                create().execute(&journal.pool).await.map_err(failed)?;
            }
        }
        if journal.layout().await? == Layout::Legacy {
            // One message is one transaction. It fails if another process has converted the table first.
            let create = CREATE.replace("{bytes}", "bytea");
            let sql = journal.named(&format!("SET LOCAL lock_timeout = '10s'; {CONVERT}; {create}"));
            if let Err(error) = sqlx::raw_sql(sql).execute(&journal.pool).await
                && journal.layout().await? == Layout::Legacy
            {
                return Err(failed(error));
            }
        }
        Ok(Self(journal))
    }
}

impl Postgres {
    async fn layout(&self) -> Result<Layout, StoreError> {
        let sql = "SELECT attname::text FROM pg_attribute WHERE attrelid = to_regclass($1)";
        Layout::of(&sqlx::query_scalar(sql).bind(&self.table).fetch_all(&self.pool).await.map_err(failed)?)
    }

    /// The statement as Postgres reads it, with the full name of the table.
    fn named(&self, sql: &str) -> AssertSqlSafe<String> {
        AssertSqlSafe(sql.replace('?', "$").replace(" idem_intent ", &format!(" {} ", self.table)))
    }
}

/// Binds the values in their order.
fn bound(sql: AssertSqlSafe<String>, values: Vec<Value>) -> Query<'static, sqlx::Postgres, PgArguments> {
    values.into_iter().fold(sqlx::query(sql), |query, value| match value {
        Value::Text(text) => query.bind(text),
        Value::Number(number) => query.bind(number),
        Value::Bytes(bytes) => query.bind(bytes),
    })
}

/// The kind of an error. The server's details are left out, because they quote rows.
#[expect(clippy::wildcard_enum_match_arm, reason = "an unknown error may come after the commit")]
fn failed(error: sqlx::Error) -> StoreError {
    let (kind, said) = match &error {
        sqlx::Error::Database(answer) => {
            let code = answer.code().unwrap_or_default().into_owned();
            // An error that ends the connection can come after the commit.
            let is_unknown = ["08", "57", "58", "XX"].iter().any(|class| code.starts_with(class));
            let kind = if is_unknown { StoreErrorKind::Unknown } else { StoreErrorKind::Unavailable };
            (kind, Some(format!("{} (code {code})", answer.message())))
        }
        sqlx::Error::PoolTimedOut | sqlx::Error::PoolClosed | sqlx::Error::Configuration(_) => {
            (StoreErrorKind::Unavailable, None)
        }
        sqlx::Error::ColumnDecode { .. } | sqlx::Error::Decode(_) => (StoreErrorKind::Corrupt, None),
        _ => (StoreErrorKind::Unknown, None),
    };
    let failed = StoreError::new(kind, "postgres");
    match said {
        Some(said) => failed.with_source(said),
        None => failed.with_source(error),
    }
}

#[async_trait]
impl Database for PostgresJournal {
    fn now(&self) -> SystemTime {
        whole(self.0.opened_at + self.0.since.elapsed())
    }

    async fn write(&self, sql: &'static str, values: Vec<Value>, _: bool) -> Result<usize, StoreError> {
        let written = bound(self.0.named(sql), values).execute(&self.0.pool).await.map_err(failed)?;
        Ok(usize::try_from(written.rows_affected()).unwrap_or(usize::MAX))
    }

    async fn read(&self, sql: &'static str, values: Vec<Value>) -> Result<Vec<Vec<u8>>, StoreError> {
        let rows = bound(self.0.named(sql), values).fetch_all(&self.0.pool).await.map_err(failed)?;
        rows.iter().map(|row| row.try_get_unchecked(0).map_err(failed)).collect()
    }
}

#[cfg(test)]
mod tests;
