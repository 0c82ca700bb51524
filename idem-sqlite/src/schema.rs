//! Creates the tables, and checks them at the start.

use std::time::Duration;

use idem_core::error::StoreError;
use tracing::warn;

use crate::{
    SqliteStore,
    connection::{
        clock::{self, span},
        error::{Failure, named},
        meta::Meta,
    },
};

const TABLES: &str = include_str!("../migrations/0001_tables.sql");
/// The optional indexes and tables, each with its name and its SQL. The store also works without them.
const OPTIONAL: [(&str, &str); 3] = [
    ("idempotency_key_created", include_str!("../migrations/0002_index.sql")),
    ("idempotency_key_outbox_created", include_str!("../migrations/0003_waiting.sql")),
    ("idempotency_key_action", include_str!("../migrations/0004_actions.sql")),
];

impl SqliteStore {
    /// Creates the tables and indexes that are missing, in one transaction. Every process may call it at its
    /// start.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_sqlite::SqliteStore}; }
    /// # async fn example(store: idem::SqliteStore) -> Result<(), idem::BoxError> {
    /// store.migrate().await?;
    /// store.check().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// * `Invalid`: the tables are from a newer release, or another table has one of their names.
    /// * `Unavailable`: the file is busy or cannot be written.
    /// * `Unknown`: call it again.
    ///
    /// # Cancel safety
    /// A dropped call has created all tables or none.
    pub async fn migrate(&self) -> Result<(), StoreError> {
        if self.migration().await?.is_empty() {
            return Ok(());
        }
        let database = &self.database;
        named("migrate", async {
            let mut write = database.lock().await?;
            if Meta::read(&mut write).await?.is_none() {
                sqlx::raw_sql(TABLES).execute(&mut *write).await?;
            }
            for (_, sql) in OPTIONAL {
                sqlx::raw_sql(sql).execute(&mut *write).await?;
            }
            write.commit(database).await
        })
        .await
    }

    /// Returns whether the store works only after [`migrate`](Self::migrate).
    ///
    /// # Errors
    /// `Invalid` if the tables are from a newer release; the errors of every read.
    pub async fn needs_migration(&self) -> Result<bool, StoreError> {
        named("migrate", async {
            let meta = Meta::read(&mut *self.database.snapshot().await?).await?;
            Ok(meta.map(Meta::check_version).transpose()?.is_none())
        })
        .await
    }

    /// Returns the SQL that [`migrate`](Self::migrate) would run, for your own migration tool. It is empty if
    /// the tables are up to date.
    ///
    /// # Errors
    /// As for [`needs_migration`](Self::needs_migration).
    pub async fn migration(&self) -> Result<String, StoreError> {
        if self.needs_migration().await? {
            let optional = OPTIONAL.map(|(_, sql)| sql).concat();
            return Ok(format!("BEGIN;\n{TABLES}\n{optional}COMMIT;\n"));
        }
        named("migrate", async {
            let mut snapshot = self.database.snapshot().await?;
            let mut missing = String::new();
            for (name, sql) in OPTIONAL {
                let found = sqlx::query("SELECT 1 FROM sqlite_schema WHERE name = $1").bind(name);
                if found.fetch_optional(&mut *snapshot).await?.is_none() {
                    missing.push_str(sql);
                }
            }
            Ok(if missing.is_empty() { missing } else { format!("BEGIN;\n{missing}COMMIT;\n") })
        })
        .await
    }

    /// Checks that the tables exist, that a commit succeeds, and that the clock is not behind the last write.
    /// Logs a warning if the last write is more than a day old, or if all users may read the file.
    ///
    /// Call it at every start, after [`migrate`](Self::migrate):
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_sqlite::SqliteStore}; }
    /// # async fn example(store: idem::SqliteStore) -> Result<(), idem::BoxError> {
    /// store.migrate().await?;
    /// store.check().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// * `Invalid`: a check has failed. The message has the remedy.
    /// * The errors of every write.
    ///
    /// # Cancel safety
    /// It changes no record.
    pub async fn check(&self) -> Result<(), StoreError> {
        let database = &self.database;
        named("check", async {
            let meta = Meta::read(&mut *database.read().await?).await?.ok_or_else(Failure::no_tables)?;
            let idle = clock::now() - meta.written_at;
            if span(-idle) > Duration::from_mins(1) {
                return Err(Failure::invalid(format!(
                    "the clock is {} s behind the last write; set it, or if it is right, run \
                     `UPDATE idempotency_key_meta SET written_at = unixepoch() * 1000000`",
                    span(-idle).as_secs()
                )));
            }
            if span(idle) > Duration::from_hours(24) {
                let hours = span(idle).as_secs() / 3600;
                warn!(hours, "the last write is old; if the clock is ahead, keys expire too early");
            }
            #[cfg(unix)]
            {
                use std::os::unix::fs::MetadataExt as _;
                if database.files.path().metadata().is_ok_and(|file| file.mode() & 0o006 != 0) {
                    warn!(
                        "all users of this machine can read keys and responses; run chmod 600 on the database"
                    );
                }
            }
            database.write().await?.commit(database).await
        })
        .await
    }
}
