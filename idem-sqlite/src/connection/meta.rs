//! The row that says which database this is. It shows a file whose content was replaced in place.

use std::{
    fs,
    sync::{Mutex, PoisonError},
    time::SystemTime,
};

use sqlx::{
    ConnectOptions as _, Row as _, SqliteConnection,
    sqlite::{SqliteConnectOptions, SqliteRow},
};

use super::{error::Failure, files::Files};

/// The version of the schema that this code writes.
pub(crate) const VERSION: i64 = 1;

#[derive(Clone, Copy)]
pub(crate) struct Meta {
    version: i64,
    oldest_code: i64,
    identity: i64,
    pub(super) commits: i64,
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
        let row = row.ok_or(Failure::invalid("idempotency_key_meta has lost its row; restore a backup"))?;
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

    pub(super) fn verify(self, known: Option<Self>, files: &Files) -> Result<(), Failure> {
        if known.is_some_and(|known| !self.follows(known)) {
            return Err(files.replaced());
        }
        self.check_version()
    }
}

/// The last commit that this process has seen.
#[derive(Default)]
pub(super) struct Witness(Mutex<Option<Meta>>);

impl Witness {
    pub(super) fn latest(&self) -> Option<Meta> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn saw(&self, meta: Meta) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(meta);
    }
}

/// The database file without its log. After `cp backup.db shop.db` the log still has the newest [`Meta`],
/// while older records are gone. So the file is read alone whenever it has changed.
#[derive(Default)]
pub(super) struct MainFile {
    stamp: Option<(SystemTime, u64)>,
    meta: Option<Meta>,
}

impl MainFile {
    /// The caller has the write lock. Another process may be in a checkpoint, so an error can pass.
    pub(super) async fn verify(&mut self, files: &Files, live: &mut SqliteConnection) -> Result<(), Failure> {
        let stamp = fs::metadata(files.path()).and_then(|file| Ok((file.modified()?, file.len()))).ok();
        if stamp == self.stamp {
            return Ok(());
        }
        let alone = SqliteConnectOptions::new().filename(files.path()).read_only(true).immutable(true);
        let mut alone = alone.connect().await?;
        let meta = Meta::read(&mut alone).await?;
        let is_older = self.meta.is_some_and(|known| !meta.is_some_and(|meta| meta.follows(known)));
        // A copy by VACUUM INTO has its pages elsewhere, and a higher number here.
        let layout = || sqlx::query_scalar::<_, i64>("PRAGMA schema_version");
        if is_older || layout().fetch_one(&mut alone).await? > layout().fetch_one(live).await? {
            return Err(files.replaced());
        }
        *self = Self { stamp, meta };
        Ok(())
    }
}
