//! The commands for a `sqlite://` address.

use std::{
    fmt::{Display, Write as _},
    fs::File,
    path::{self, Path},
};

use idem_core::{BoxError, encryption::Keyring, error::Invalid};
use idem_sqlite::{Settings, SqliteStore};
use sqlx::{ConnectOptions as _, SqliteConnection, sqlite::SqliteConnectOptions};

use crate::{Output, arguments::Database, exit, keyring, tables};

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

/// The file, and why it is missing or no database.
#[derive(Debug)]
pub(crate) struct CannotOpen(String);

impl Display for CannotOpen {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "cannot open {}", self.0)
    }
}

impl std::error::Error for CannotOpen {}

/// Opening a store would create a missing file, and change the journal mode of a wrong one.
async fn read_only(url: &str) -> Result<SqliteConnection, BoxError> {
    let options = url.parse::<SqliteConnectOptions>()?.create_if_missing(false).read_only(true);
    // A backup is a slow statement, and its SQL is of no use in the terminal.
    let options = options.disable_statement_logging();
    let name = options.get_filename().display().to_string();
    // SQLite itself says only that it is unable.
    if options.get_filename().metadata().map_err(|error| CannotOpen(format!("{name:?}: {error}")))?.is_dir() {
        return Err(format!("{name:?} is a folder, and no database").into());
    }
    Ok(options.connect().await.map_err(|error| CannotOpen(format!("{name:?}: {error}")))?)
}

async fn has_tables(file: &mut SqliteConnection) -> Result<bool, BoxError> {
    let query = sqlx::query_scalar("SELECT count(*) FROM sqlite_schema WHERE name = 'idempotency_key_meta'");
    Ok(query.fetch_one(file).await.map_err(|error| CannotOpen(format!("the file: {error}")))?)
}

async fn read_only_with_tables(url: &str) -> Result<SqliteConnection, BoxError> {
    let mut file = read_only(url).await?;
    if !has_tables(&mut file).await? {
        return Err("the tables are missing in this file. If the service is new, run `idem migrate`".into());
    }
    Ok(file)
}

pub(crate) async fn store(database: &Database) -> Result<SqliteStore, BoxError> {
    store_with(database, None).await
}

pub(crate) async fn store_with(database: &Database, keys: Option<Keyring>) -> Result<SqliteStore, BoxError> {
    let url = url(database)?;
    read_only_with_tables(url).await?;
    Ok(match keys {
        Some(keys) => SqliteStore::connect_encrypted(url, keys).await?,
        None => SqliteStore::connect(url).await?,
    })
}

pub(crate) async fn check(database: &Database) -> Output {
    // Before the store, whose error for a damaged page names this command.
    let mut file = read_only(url(database)?).await?;
    let mut said = "The SQLite file is fit for keys.\n".to_owned();
    let damaged = |found: &str| Err(format!("the file is damaged; restore a backup: {found}").into());
    match sqlx::query_scalar::<_, String>("PRAGMA integrity_check(1)").fetch_one(&mut file).await {
        Ok(found) if found == "ok" => {}
        Ok(found) => return damaged(&found),
        Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some("11") => {
            return damaged(error.message());
        }
        // Such as an index with a collation or a function that only the application has.
        Err(error) => writeln!(said, "SQLite could not check its pages here: {error}")?,
    }
    let store = store(database).await?;
    store.check().await?;
    let (in_use, code) = keyring::check(&store, keyring::of(database)?).await;
    Ok((said + &in_use, code))
}

pub(crate) async fn migrate(database: &Database, print: bool, no_transaction: bool) -> Output {
    let url = url(database)?;
    if !print {
        SqliteStore::connect(url).await?.migrate().await?;
        return Ok(("The tables are up to date.\n".to_owned(), exit::DONE));
    }
    let is_new = !url.parse::<SqliteConnectOptions>()?.get_filename().exists()
        && !url.split(['?', '&']).any(|parameter| parameter == "mode=rw");
    let sql = if is_new || !has_tables(&mut read_only(url).await?).await? {
        // Every file without the tables needs the same SQL.
        let empty = tempfile::tempdir()?;
        let options = SqliteConnectOptions::new().filename(empty.path().join("empty.db"));
        File::create(options.get_filename())?;
        SqliteStore::with(options, Settings::new()).await?.migration().await?
    } else {
        SqliteStore::connect(url).await?.migration().await?
    };
    Ok((tables::printed(&sql, no_transaction), exit::DONE))
}

/// The copy gets its name when it is whole and on the disk. Only its owner can read it.
pub(crate) async fn backup(database: &Database, to: &Path) -> Output {
    if !is_chosen(database) {
        return Err(Invalid::new("backup", "used with a sqlite:// address; Postgres has pg_dump").into());
    }
    let mut file = read_only_with_tables(url(database)?).await?;
    let cannot = |error: &dyn Display| format!("cannot write {}: {error}", to.display());
    if to.symlink_metadata().is_ok() {
        return Err(cannot(&"it exists, and a backup replaces nothing").into());
    }
    let to = path::absolute(to).map_err(|error| cannot(&error))?;
    let source = url(database)?.parse::<SqliteConnectOptions>()?.get_filename().canonicalize()?;
    let folder = to.parent().unwrap_or(&to);
    let named =
        folder.canonicalize().map_err(|error| cannot(&error))?.join(to.file_name().unwrap_or_default());
    let suffix = named.to_str().zip(source.to_str()).and_then(|(named, source)| named.strip_prefix(source));
    if suffix.is_some_and(|it| ["-wal", "-shm", "-journal", "-leases"].iter().any(|own| it.starts_with(own)))
    {
        return Err(cannot(&"the database uses this name itself").into());
    }
    let draft = tempfile::Builder::new().prefix("idem_backup_").tempfile_in(folder);
    let draft = draft.map_err(|error| cannot(&error))?;
    let copy =
        sqlx::query("VACUUM INTO $1").bind(draft.path().to_str().ok_or(cannot(&"the name is no UTF-8"))?);
    copy.execute(&mut file).await.map_err(|error| cannot(&error))?;
    draft.as_file().sync_all()?;
    draft.persist_noclobber(&to).map_err(|error| cannot(&error))?;
    if cfg!(unix) {
        File::open(folder)?.sync_all()?;
    }
    Ok((format!("The backup is in {}.\n", to.display()), exit::DONE))
}
