//! What a bench says about each store beside its figures: what it is, and whether it keeps its keys.

use std::{fmt, path::Path};

use idem_core::BoxError;
use idem_postgres::{Checked, PostgresStore, Replication};
use idem_sqlite::SqliteStore;
use serde_json::{Value, json};

use super::postgres::place;
use crate::table::line;

pub(super) struct Conditions {
    /// The product and its version.
    version: String,
    /// The server or the folder.
    place: String,
    /// What `check` has found, or why it has refused the store.
    check: Result<Vec<String>, String>,
    /// Whether it is certain that no pooler is in the way.
    pub(super) is_direct: bool,
}

impl Conditions {
    pub(super) fn of_memory() -> Self {
        let version = format!("idem {}", env!("CARGO_PKG_VERSION"));
        let check = Err("it forgets every key when the process ends".to_owned());
        Self { version, place: "this process".to_owned(), check, is_direct: true }
    }

    pub(super) async fn of_sqlite(store: &SqliteStore, scratch: &Path) -> Result<Self, BoxError> {
        let version: String = sqlx::query_scalar("SELECT sqlite_version()").fetch_one(store.pool()).await?;
        let folder = scratch.canonicalize()?;
        let place = folder.parent().unwrap_or(&folder).display().to_string();
        let check = store.check().await.map(|()| Vec::new()).map_err(|error| error.to_string());
        Ok(Self { version: format!("SQLite {version}"), place, check, is_direct: true })
    }

    pub(super) async fn of_postgres(store: &PostgresStore) -> Result<Self, BoxError> {
        // A simple query, which is safe behind every pooler.
        let row = sqlx::raw_sql("SELECT current_setting('server_version')").fetch_one(store.pool()).await?;
        let version: &str = sqlx::Row::try_get(&row, 0)?;
        let version = format!("Postgres {}", version.split(' ').next().unwrap_or(version));
        let checked = store.check().await;
        let is_direct = checked.as_ref().is_ok_and(|checked| !checked.has_pooler);
        let check = checked.map(|checked| findings(&checked)).map_err(|error| error.to_string());
        Ok(Self { version, place: place(store.pool()), check, is_direct })
    }

    pub(super) fn json(&self, store: &str) -> Value {
        json!({
            "store": store,
            "version": self.version,
            "place": self.place,
            "is_fit": self.check.is_ok(),
            "check": self.check.clone().unwrap_or_else(|reason| vec![reason]),
        })
    }
}

impl fmt::Display for Conditions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = match &self.check {
            Ok(findings) => [&["Fit for keys".to_owned()], &findings[..]].concat().join("; "),
            Err(reason) => format!("Not fit for keys: {reason}"),
        };
        f.write_str(&line(&format!("{}, in {}. {verdict}.", self.version, self.place)))
    }
}

/// What changes the figures, and the warnings.
fn findings(checked: &Checked) -> Vec<String> {
    let is_synchronous = checked.replication == Replication::Synchronous;
    let standby = if is_synchronous { "commits wait for a standby" } else { "commits wait for no standby" };
    let pooler = checked.has_pooler.then_some("behind a pooler");
    let warnings = checked.warnings.iter().map(|warning| format!("warning: {warning}"));
    [standby].into_iter().chain(pooler).map(ToOwned::to_owned).chain(warnings).collect()
}
