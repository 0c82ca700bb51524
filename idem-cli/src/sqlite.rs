//! The commands for a `sqlite://` address.

use idem_core::{BoxError, error::Invalid};
use idem_sqlite::SqliteStore;
use sqlx::{ConnectOptions as _, sqlite::SqliteConnectOptions};

use crate::{Output, arguments::Database, tables};

/// Returns whether the arguments name a SQLite file.
pub(crate) fn is_chosen(database: &Database) -> bool {
    !database.demo && database.url.as_ref().is_some_and(|url| url.starts_with("sqlite:"))
}

fn url(database: &Database) -> Result<&str, Invalid> {
    if database.schema.is_some() || database.table.is_some() {
        return Err(Invalid::new("--schema and --table", "left out for SQLite"));
    }
    Ok(database.url.as_deref().unwrap_or_default())
}

/// Only reads. Opening a store would create a missing file, and change the journal mode of a wrong one.
async fn has_tables(url: &str) -> Result<bool, BoxError> {
    let options = url.parse::<SqliteConnectOptions>()?.create_if_missing(false).read_only(true);
    let query = sqlx::query_scalar("SELECT count(*) FROM sqlite_schema WHERE name = 'idempotency_key_meta'");
    let found = async { query.fetch_one(&mut options.connect().await?).await }.await;
    Ok(found.map_err(|error| format!("cannot open {}: {error}", options.get_filename().display()))?)
}

pub(crate) async fn store(database: &Database) -> Result<SqliteStore, BoxError> {
    let url = url(database)?;
    if !has_tables(url).await? {
        return Err("the tables are missing in this file. If the service is new, run `idem migrate`".into());
    }
    Ok(SqliteStore::connect(url).await?)
}

pub(crate) async fn check(database: &Database) -> Output {
    let store = store(database).await?;
    store.check().await?;
    let found: String = sqlx::query_scalar("PRAGMA quick_check(1)").fetch_one(store.pool()).await?;
    if found != "ok" {
        return Err(format!("the file is damaged; restore a backup: {found}").into());
    }
    Ok(("The SQLite file is fit for keys.\n".to_owned(), 0))
}

pub(crate) async fn migrate(database: &Database, print: bool, no_transaction: bool) -> Output {
    let store = SqliteStore::connect(url(database)?).await?;
    if print {
        return Ok((tables::printed(&store.migration().await?, no_transaction), 0));
    }
    store.migrate().await?;
    Ok(("The tables are up to date.\n".to_owned(), 0))
}
