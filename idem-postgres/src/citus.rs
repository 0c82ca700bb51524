//! Everything that differs where Citus has distributed the tables.
//!
//! Each new connection asks how the keys are distributed. From then on, the statements that Citus refuses are
//! exchanged on their way to the server, for forms with the same parameters and results.

mod check;
mod distribute;
mod failure;
mod forms;
mod groups;
mod layout;

use std::sync::{
    Mutex, OnceLock, PoisonError,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use idem_core::error::StoreError;
use sqlx::{AssertSqlSafe, Execute as _, Executor as _, FromRow as _, SqlStr, postgres::PgConnection};
use tokio::time::Instant;

use crate::{
    PostgresStore,
    connection::{Bound, Failure, Turn},
};
pub(crate) use check::refusal;
pub(crate) use failure::{LOST_COMMIT, judged};
use forms::Forms;
pub(crate) use forms::{found_by_any, newest};
pub(crate) use groups::Scopes;

/// The column by which Citus spreads the keys over its shards. See [`PostgresStore::distribute`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Distribution {
    /// All keys of a scope are on one shard, so the calls of a busy scope share statements.
    Scope,
    /// Even the keys of one scope are spread evenly. Each call has its own statement.
    Key,
}

impl Distribution {
    fn column(self) -> &'static str {
        match self {
            Self::Scope => "scope",
            Self::Key => "key",
        }
    }
}

/// The column that says whether the database has the extension.
pub(crate) const INSTALLED: &str = "EXISTS (SELECT FROM pg_extension WHERE extname = 'citus') AS has_citus";

/// What a store knows about the distribution of its keys.
pub(crate) struct Citus {
    table: String,
    /// The schemas in which such a table is distributed, each with whether it is by scope. The first connection
    /// asks before the store knows its schema.
    seen: Mutex<Vec<(String, bool)>>,
    settled: OnceLock<(String, Forms)>,
    is_distributed: AtomicBool,
    is_by_scope: AtomicBool,
}

impl Citus {
    pub(crate) fn new(table: &str) -> Self {
        Self {
            table: table.to_owned(),
            seen: Mutex::default(),
            settled: OnceLock::new(),
            is_distributed: false.into(),
            is_by_scope: false.into(),
        }
    }

    pub(crate) fn is_distributed(&self) -> bool {
        self.is_distributed.load(Relaxed)
    }

    pub(crate) fn distribution(&self) -> Option<Distribution> {
        let by = if self.is_by_scope.load(Relaxed) { Distribution::Scope } else { Distribution::Key };
        self.is_distributed().then_some(by)
    }

    /// Asks a new connection to a database that has the extension.
    pub(crate) async fn greet(
        &self,
        connection: &mut PgConnection,
        is_direct: bool,
    ) -> Result<(), sqlx::Error> {
        // The name of the table is a plain identifier, and a simple query passes any pooler.
        let question = format!(
            "SELECT n.nspname::text,
               CASE WHEN p.partmethod = 'h' THEN column_to_column_name(c.oid, p.partkey) = 'scope' ELSE false END
             FROM pg_dist_partition p JOIN pg_class c ON c.oid = p.logicalrelid
             JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.relname = '{}'",
            self.table
        );
        let rows = connection.fetch_all(AssertSqlSafe(question)).await?;
        self.note(Some(rows.iter().map(<(_, _)>::from_row).collect::<Result<_, _>>()?));
        if is_direct && (self.is_distributed() || self.settled.get().is_none() && !rows.is_empty()) {
            // Citus needs the values to choose the shard.
            connection.execute("SET plan_cache_mode = auto").await?;
        }
        Ok(())
    }

    pub(crate) fn note(&self, news: Option<Vec<(String, bool)>>) {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(news) = news {
            *seen = news;
        }
        let ours = self.settled.get().and_then(|(schema, _)| seen.iter().find(|(its, _)| its == schema));
        self.is_by_scope.store(ours.is_some_and(|(_, is_by_scope)| *is_by_scope), Relaxed);
        self.is_distributed.store(ours.is_some(), Relaxed);
    }

    fn forms(&self) -> Option<&Forms> {
        self.is_distributed().then(|| self.settled.get()).flatten().map(|(_, forms)| forms)
    }

    /// The text to send in place of this one. Not for a claim, which has two.
    pub(crate) fn form<'a>(&'a self, sql: &'a SqlStr) -> &'a SqlStr {
        self.forms().and_then(|forms| forms.get(sql)).map_or(sql, |form| &form.first)
    }

    /// The statement to send in place of this one, and the one that follows if it returns no row.
    pub(crate) fn adapt<'q>(&self, mut query: Bound<'q>) -> Result<(Bound<'q>, Option<Bound<'q>>), Failure> {
        let Some(forms) = self.forms() else { return Ok((query, None)) };
        let values = query.take_arguments().map_err(|error| Failure::unsent(sqlx::Error::Encode(error)))?;
        let (values, sql) = (values.unwrap_or_default(), query.sql());
        let Some(form) = forms.get(&sql) else { return Ok((sqlx::query_with(sql, values), None)) };
        let otherwise = form.otherwise.clone().map(|sql| sqlx::query_with(sql, values.clone()));
        Ok((sqlx::query_with(form.first.clone(), values), otherwise))
    }
}

impl PostgresStore {
    /// Completes a new store, whose schema and statements are known.
    pub(crate) fn with_forms(self) -> Self {
        let citus = self.sessions.citus();
        citus.settled.get_or_init(|| (self.settings.schema.clone().unwrap_or_default(), Forms::of(&self)));
        citus.note(None);
        self
    }

    /// Connects first, since a store with a named schema may not have asked yet.
    pub(crate) async fn is_distributed(&self, call: &'static str) -> Result<bool, StoreError> {
        drop(self.sessions.enter(Turn::Other, Instant::now()).await.map_err(|it| it.into_error(call))?);
        Ok(self.sessions.citus().is_distributed())
    }
}
