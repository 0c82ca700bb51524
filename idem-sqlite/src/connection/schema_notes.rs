//! Notices that the schema has changed since a pooled connection cached its statements.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use sqlx::{Connection as _, SqliteConnection};

/// Only the read of a table makes SQLite load a changed schema. It comes last, so that the loaded schema is
/// never older than the returned version.
const VERSION: &str = "PRAGMA schema_version; SELECT 1 FROM sqlite_schema WHERE 0";

/// A pool does not report the connections that it closes, so all notes are forgotten at this number.
const MAX_NOTES: usize = 1000;

/// The version of the schema for which each connection has cached its statements, by the address of its handle.
///
/// sqlx keeps no state for a connection, and a note in its temporary database would open that database, which
/// makes `PRAGMA temp_store` fail in a transaction. A new connection may inherit the address of a closed one.
/// That is harmless: if the note still fits, the schema has not changed during its life.
#[derive(Default)]
pub(super) struct SchemaNotes(Mutex<HashMap<usize, i64>>);

impl SchemaNotes {
    /// Forgets the cached statements if the schema has changed, since sqlx keeps their old columns.
    pub(super) async fn adapt(&self, sqlite: &mut SqliteConnection) -> sqlx::Result<()> {
        let versions: Vec<i64> = sqlx::query_scalar(VERSION).fetch_all(&mut *sqlite).await?;
        let [current] = versions[..] else { return Err(sqlx::Error::WorkerCrashed) };
        let address = sqlite.lock_handle().await?.as_raw_handle().addr().get();
        if self.notes().get(&address) == Some(&current) {
            return Ok(());
        }
        sqlite.clear_cached_statements().await?;
        let mut notes = self.notes();
        if notes.len() >= MAX_NOTES {
            notes.clear();
        }
        notes.insert(address, current);
        Ok(())
    }

    fn notes(&self) -> MutexGuard<'_, HashMap<usize, i64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
