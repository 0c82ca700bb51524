//! Reads the row that identifies the database and counts its commits. The row reveals a file whose content
//! was replaced in place.

use std::sync::{Mutex, PoisonError};

use sqlx::{Row as _, SqliteConnection, sqlite::SqliteRow};

use super::{error::Failure, files::Files};

/// The version of the schema that this code writes.
pub(crate) const VERSION: i64 = 1;

const LOST_ROW: &str = "idempotency_key_meta has lost its row; if no keys were deleted with it, run `INSERT INTO \
    idempotency_key_meta VALUES (1, 1, 1, random(), 0, 0, unixepoch() * 1000000)`, and start again";

#[derive(Clone, Copy)]
pub(crate) struct Meta {
    version: i64,
    /// The oldest `VERSION` of code that can use these tables.
    oldest_code: i64,
    identity: i64,
    pub(super) commits: i64,
    /// The number of clock jumps for which the stored times were corrected.
    pub(super) jumps: i64,
    pub(crate) written_at: i64,
}

impl Meta {
    /// Returns `None` if the tables are missing.
    pub(crate) async fn read(connection: &mut SqliteConnection) -> Result<Option<Self>, Failure> {
        match sqlx::query("SELECT * FROM idempotency_key_meta").fetch_optional(connection).await {
            Err(sqlx::Error::Database(error)) if error.message().starts_with("no such table") => Ok(None),
            row => Self::of(row?.as_ref()).map(Some),
        }
    }

    pub(super) fn of(row: Option<&SqliteRow>) -> Result<Self, Failure> {
        let row = row.ok_or(Failure::invalid(LOST_ROW))?;
        Ok(Self {
            version: row.try_get("version")?,
            oldest_code: row.try_get("oldest_code")?,
            identity: row.try_get("identity")?,
            commits: row.try_get("commits")?,
            jumps: row.try_get("jumps")?,
            written_at: row.try_get("written_at")?,
        })
    }

    pub(crate) fn check_version(self) -> Result<(), Failure> {
        if self.oldest_code <= VERSION {
            return Ok(());
        }
        Err(Failure::invalid(format!(
            "the tables are from a newer release: they have version {}, and this code knows {VERSION}",
            self.version
        )))
    }

    fn follows(self, earlier: Self) -> bool {
        self.identity == earlier.identity && self.commits >= earlier.commits
    }

    /// Stops the store if this row is from another database than `known`, or from an older copy of it. Also
    /// checks the version.
    pub(super) fn verify(self, known: Option<Self>, files: &Files) -> Result<(), Failure> {
        if known.is_some_and(|known| !self.follows(known)) {
            return Err(files.replaced());
        }
        self.check_version()
    }
}

/// The meta row of the last commit that this process has seen.
#[derive(Default)]
pub(super) struct LastSeen(Mutex<Option<Meta>>);

impl LastSeen {
    pub(super) fn latest(&self) -> Option<Meta> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set(&self, meta: Meta) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(meta);
    }
}
