//! Creates, checks and opens the file.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    thread,
};

use idem_core::{
    BoxError,
    error::{StoreError, StoreErrorKind},
    store::__private::check_mount,
};
use rusqlite::{Connection, ErrorCode, OpenFlags, TransactionBehavior};

use super::{LONGEST_WAIT, failed, kind_of};
use crate::journal::sql::{
    CREATE,
    layout::{CONVERT, Layout},
};

pub(super) fn open(path: &Path) -> Result<Connection, StoreError> {
    let refused = |kind, reason: String| StoreError::new(kind, "open").because(reason);
    check_mount(path).map_err(|reason| refused(StoreErrorKind::Invalid, reason))?;
    match open_existing(path) {
        Ok(Some(mut connection)) => {
            convert(&mut connection)?;
            use_log(&connection).map_err(|error| failed(kind_of(&error), error))?;
            #[cfg(unix)]
            if fs::metadata(path).is_ok_and(|file| std::os::unix::fs::MetadataExt::mode(&file) & 0o004 != 0) {
                tracing::warn!(?path, "every user can read the journal's keys and requests: chmod 600");
            }
            Ok(connection)
        }
        Ok(None) => Err(refused(
            StoreErrorKind::Corrupt,
            "the file has no journal of intents, or was emptied or cut short; without it, each name gets a new key"
                .to_owned(),
        )),
        Err(error) if is_no_database(&error) => Err(refused(
            StoreErrorKind::Unavailable,
            format!(
                "the file cannot be used: {error}. For the log of a FileJournal, see journal::import_log"
            ),
        )),
        Err(error) => {
            let kind = error.downcast_ref().map_or(StoreErrorKind::Unavailable, kind_of);
            Err(refused(kind, format!("the file cannot be used: {error}")))
        }
    }
}

/// Turns the write-ahead log on. A restored copy has none, and could lose its last commit with the power.
fn use_log(connection: &Connection) -> rusqlite::Result<()> {
    let switch = || connection.pragma_update(None, "journal_mode", "WAL");
    // Of two processes that switch at once, one is refused without a wait.
    for _ in 0..4 {
        match switch().map_err(|error| error.sqlite_error_code()) {
            Ok(()) | Err(Some(ErrorCode::ReadOnly)) => return Ok(()),
            Err(_) => thread::sleep(LONGEST_WAIT / 40),
        }
    }
    switch()
}

fn is_no_database(error: &BoxError) -> bool {
    error.downcast_ref().and_then(rusqlite::Error::sqlite_error_code) == Some(ErrorCode::NotADatabase)
}

/// Converts a table of 7dc7878, and refuses one of an unknown format.
fn convert(connection: &mut Connection) -> Result<(), StoreError> {
    let unusable = |error| failed(kind_of(&error), error);
    let columns = |connection: &Connection| -> rusqlite::Result<Vec<String>> {
        let mut names = connection.prepare("SELECT name FROM pragma_table_info('idem_intent')")?;
        names.query_map([], |row| row.get(0))?.collect()
    };
    if Layout::of(&columns(connection).map_err(unusable)?)? == Layout::Current {
        return Ok(());
    }
    let transaction =
        connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(unusable)?;
    // Another process may have had the lock first.
    if Layout::of(&columns(&transaction).map_err(unusable)?)? == Layout::Legacy {
        let create = CREATE.replace("{bytes}", "blob");
        let sql = format!("DROP INDEX IF EXISTS idem_intent_noted_at; {CONVERT}; {create}");
        transaction.execute_batch(&sql).map_err(unusable)?;
    }
    transaction.commit().map_err(unusable)
}

/// Opens the file, and creates it if there is none. `None` if it is no journal.
fn open_existing(path: &Path) -> Result<Option<Connection>, BoxError> {
    match fs::metadata(path) {
        // SQLite would take it for a new database, and delete the log beside it.
        Ok(file) if file.len() == 0 => return Ok(None),
        Err(error) if error.kind() == io::ErrorKind::NotFound => create(path)?,
        Ok(_) | Err(_) => {}
    }
    let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
    connection.busy_timeout(LONGEST_WAIT)?;
    // The usual wait for the disk does not empty the disk's own cache on macOS.
    connection.pragma_update(None, "fullfsync", true)?;
    let is_journal = connection.table_exists(None, "idem_intent")? && !ends_within_a_page(&connection, path)?;
    Ok(is_journal.then_some(connection))
}

/// `SQLite` notices missing pages, but fills a part of one with zeros. After a crash, the log has that page.
fn ends_within_a_page(connection: &Connection, path: &Path) -> Result<bool, BoxError> {
    let page: u32 = connection.pragma_query_value(None, "page_size", |row| row.get(0))?;
    let path = path.canonicalize()?;
    let has_log = fs::metadata(log_of(&path)).is_ok_and(|log| log.len() > 0);
    Ok(!has_log && !fs::metadata(path)?.len().is_multiple_of(page.into()))
}

pub(super) fn log_of(path: &Path) -> PathBuf {
    let mut log = path.as_os_str().to_owned();
    log.push("-wal");
    log.into()
}

/// The device and the number of a file.
pub(super) type FileId = (u64, u64);

pub(super) fn file_id(path: &Path) -> io::Result<FileId> {
    let file = fs::metadata(path)?;
    #[cfg(unix)]
    return Ok((std::os::unix::fs::MetadataExt::dev(&file), std::os::unix::fs::MetadataExt::ino(&file)));
    // Windows does not delete a file that is open.
    #[cfg(not(unix))]
    return Ok((0, u64::from(file.is_file())));
}

/// Creates the file with its table at once, so that an empty file is always a damaged one.
fn create(path: &Path) -> Result<(), BoxError> {
    let folder =
        path.parent().filter(|folder| !folder.as_os_str().is_empty()).map_or(".".into(), PathBuf::from);
    // Only the owner can read a temporary file, and the files of the journal inherit that.
    let draft = tempfile::NamedTempFile::new_in(&folder)?.into_temp_path();
    let connection = Connection::open(&draft)?;
    connection.pragma_update(None, "journal_mode", "WAL")?;
    connection.execute_batch(&CREATE.replace("{bytes}", "blob"))?;
    connection.close().map_err(|(_, error)| error)?;
    match draft.persist_noclobber(path) {
        Err(error) if error.error.kind() != io::ErrorKind::AlreadyExists => return Err(error.into()),
        // Perhaps another process has created the journal at the same time.
        Ok(()) | Err(_) => {}
    }
    // A new name in a folder is permanent only when the folder is on disk.
    if cfg!(unix) {
        File::open(folder)?.sync_all()?;
    }
    Ok(())
}
