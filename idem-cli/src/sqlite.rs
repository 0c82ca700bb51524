//! The commands for a `sqlite://` address.

use idem_core::{BoxError, error::Invalid};
use idem_sqlite::{Settings, SqliteStore};

use crate::{Output, arguments::Database, tables};

/// Returns whether the arguments name a SQLite file.
pub(crate) fn is_chosen(database: &Database) -> bool {
    !database.demo && database.url.as_ref().is_some_and(|url| url.starts_with("sqlite:"))
}

/// Only a migration may create the file, so that a wrong path never looks like a store without trouble.
async fn connect(database: &Database, creates: bool) -> Result<SqliteStore, BoxError> {
    if database.schema.is_some() || database.table.is_some() {
        return Err(Invalid::new("--schema and --table", "left out for SQLite").into());
    }
    let url = database.url.as_deref().unwrap_or_default();
    if creates {
        return Ok(SqliteStore::connect(url).await?);
    }
    Ok(SqliteStore::with(url.parse()?, Settings::new().must_exist()).await?)
}

pub(crate) async fn store(database: &Database) -> Result<SqliteStore, BoxError> {
    let store = connect(database, false).await?;
    if store.needs_migration().await? {
        return Err("the tables are missing in this file. If the service is new, run `idem migrate`".into());
    }
    Ok(store)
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
    let store = connect(database, !print).await?;
    if print {
        return Ok((tables::printed(&store.migration().await?, no_transaction), 0));
    }
    store.migrate().await?;
    Ok(("The tables are up to date.\n".to_owned(), 0))
}
