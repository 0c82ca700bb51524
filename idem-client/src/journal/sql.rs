//! A journal in a table. Both databases use the same SQL.

use std::{fmt::Debug, time::SystemTime};

use async_trait::async_trait;
use idem_core::{
    BoxError,
    error::{StoreError, StoreErrorKind},
};

use super::{Entry, Journal};
use crate::clock::to_millis;

mod layout;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "sqlite")]
mod sqlite;

#[cfg(feature = "postgres")]
pub use postgres::PostgresJournal;
#[cfg(feature = "sqlite")]
pub use sqlite::SqliteJournal;

/// `entry` holds everything. The other columns are for the statements. `answered_at` is in milliseconds since 1970, and 0 in an entry
/// without an answer. `format_1` stays empty: see [`layout`].
const CREATE: &str = "CREATE TABLE IF NOT EXISTS idem_intent (
    name text PRIMARY KEY, key text NOT NULL, version bigint NOT NULL, answered_at bigint NOT NULL, entry {bytes} NOT NULL,
    format_1 boolean);
    CREATE INDEX IF NOT EXISTS idem_intent_answered_at ON idem_intent (answered_at, name)";

const ADD: &str = "INSERT INTO idem_intent (name, key, version, answered_at, entry)
    VALUES (?1, ?2, ?3, ?4, ?5) ON CONFLICT (name) DO NOTHING";
const FIND: &str = "SELECT entry FROM idem_intent WHERE name = ?1";
// Of all callers that saw the previous version, only one still finds it.
const REPLACE: &str = "UPDATE idem_intent SET version = ?3, answered_at = ?4, entry = ?5
    WHERE name = ?1 AND key = ?2 AND version = ?3 - 1";
const REMOVE: &str = "DELETE FROM idem_intent WHERE name = ?1 AND key = ?2 AND version = ?3";
const UNFINISHED: &str =
    "SELECT name FROM idem_intent WHERE answered_at = 0 AND name > ?1 ORDER BY name LIMIT ?2";
// An answered entry stays answered. If its name was removed and added again meanwhile, the new entry has no answer and stays.
const SWEEP: &str = "DELETE FROM idem_intent WHERE answered_at > 0 AND name IN
    (SELECT name FROM idem_intent WHERE answered_at > 0 AND answered_at < ?1 ORDER BY answered_at LIMIT ?2)";

/// A parameter of a statement.
#[derive(Clone)]
enum Value {
    Text(String),
    Number(i64),
    Bytes(Vec<u8>),
}

/// A database that runs the statements above.
#[async_trait]
trait Database: Debug + Send + Sync + 'static {
    /// The time of day for the entries.
    fn now(&self) -> SystemTime;

    /// Returns how many rows were written. With `lasting`, they are on disk by then.
    async fn write(&self, sql: &'static str, values: Vec<Value>, lasting: bool) -> Result<usize, StoreError>;

    /// Returns the only column of each row.
    async fn read(&self, sql: &'static str, values: Vec<Value>) -> Result<Vec<Vec<u8>>, StoreError>;
}

#[async_trait]
impl<D: Database> Journal for D {
    fn now(&self) -> SystemTime {
        Database::now(self)
    }

    async fn add(&self, entry: &Entry) -> Result<bool, StoreError> {
        Ok(self.write(ADD, row(entry), true).await? > 0)
    }

    async fn find(&self, name: &str) -> Result<Option<Entry>, StoreError> {
        let rows = self.read(FIND, vec![Value::Text(name.to_owned())]).await?;
        rows.first().map(|entry| Entry::decode(entry).map_err(corrupt)).transpose()
    }

    async fn replace(&self, entry: &Entry, lasting: bool) -> Result<bool, StoreError> {
        Ok(self.write(REPLACE, row(entry), lasting).await? > 0)
    }

    async fn remove(&self, entry: &Entry) -> Result<bool, StoreError> {
        let values = row(entry).into_iter().take(3).collect();
        Ok(self.write(REMOVE, values, true).await? > 0)
    }

    async fn unfinished(&self, after: &str, limit: usize) -> Result<Vec<String>, StoreError> {
        let rows = self.read(UNFINISHED, vec![Value::Text(after.to_owned()), number(limit)]).await?;
        rows.into_iter().map(|name| String::from_utf8(name).map_err(corrupt)).collect()
    }

    async fn sweep(&self, answered_before: SystemTime, limit: usize) -> Result<usize, StoreError> {
        self.write(SWEEP, vec![millis(answered_before), number(limit)], false).await
    }
}

/// The columns of an entry, in the order of the parameters above.
fn row(entry: &Entry) -> Vec<Value> {
    let progress = &entry.progress;
    vec![
        Value::Text(entry.name.clone()),
        Value::Text(entry.key.as_str().to_owned()),
        number(progress.version),
        if progress.answer.is_some() { millis(progress.noted_at) } else { Value::Number(0) },
        Value::Bytes(entry.encode()),
    ]
}

fn corrupt(error: impl Into<BoxError>) -> StoreError {
    StoreError::new(StoreErrorKind::Corrupt, "find").with_source(error)
}

fn millis(time: SystemTime) -> Value {
    number(to_millis(time))
}

fn number(number: impl TryInto<i64>) -> Value {
    Value::Number(number.try_into().unwrap_or(i64::MAX))
}
