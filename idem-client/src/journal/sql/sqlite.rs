//! A journal in an embedded database.

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use idem_core::{
    BoxError,
    error::{StoreError, StoreErrorKind},
};
use rusqlite::{Connection, ToSql, TransactionBehavior, ffi, params_from_iter};
use tokio::{sync::oneshot, task::spawn_blocking};

use super::{Database, Value};
use crate::clock;

mod file;

use file::{FileId, file_id, log_of, open};

/// A journal in a file of `SQLite`, which is compiled in.
///
/// All calls that wait share one transaction, and so one wait for the disk. Several processes of one machine can have the file
/// open. It has to be on a local disk, because `SQLite` does not lock files over a network.
///
/// The file holds requests and responses, so only its owner can read it. Beside it are two files, `…-wal` and
/// `…-shm`, which belong to it: without them it can lack the newest intents, and their names would get new
/// keys. To copy a journal in use, run `umask 077; sqlite3 intents.db "VACUUM INTO 'copy.db'"`.
#[derive(Clone)]
pub struct SqliteJournal(Arc<Shared>);

struct Shared {
    queue: Mutex<Queue>,
    /// Held by the thread that serves the queue, which may block.
    disk: Mutex<Disk>,
}

#[derive(Default)]
struct Queue {
    calls: Vec<Call>,
    /// A [`Server`] runs, or will run.
    is_served: bool,
}

/// Runs all calls that wait, on a thread that may block. An asynchronous lock would not do: a caller that gets it and is not polled
/// would stop all others.
struct Server {
    shared: Arc<Shared>,
    is_done: bool,
}

struct Disk {
    connection: Connection,
    /// The last commit failed. See [`Disk::repair`].
    is_suspect: bool,
    /// The database and its log, each with the file that this process has open. Another process would record intents in a file that
    /// replaces it.
    files: [(PathBuf, Option<FileId>); 2],
}

struct Call {
    sql: &'static str,
    values: Vec<Value>,
    kind: Kind,
    done: oneshot::Sender<Result<Rows, StoreError>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Read,
    /// The write survives a crash of the process.
    Write,
    /// The write also survives a loss of power.
    LastingWrite,
}

/// How long a call waits for other processes. It is shorter than the time that an attempt leaves for writes.
const LONGEST_WAIT: Duration = Duration::from_secs(4);

/// The number of rows that were written, and the rows that were read.
type Rows = (usize, Vec<Vec<u8>>);

impl SqliteJournal {
    /// Opens the journal, or creates it in an existing folder. Converts a database from before release 0.1.0.
    ///
    /// # Errors
    /// `Unavailable` if the file cannot be used. `Corrupt` if it is there and holds no journal, for example because it was cut short:
    /// every name would get a new key. `Invalid` if its table has an unknown or newer format.
    pub async fn open(path: impl AsRef<Path>) -> Result<Self, StoreError> {
        let path = path.as_ref().to_path_buf();
        let opened = spawn_blocking(move || {
            let connection = open(&path)?;
            // The working directory may change.
            let path = path.canonicalize().map_err(|error| failed(StoreErrorKind::Unavailable, error))?;
            let files = [(log_of(&path), None), (path, None)];
            Ok::<_, StoreError>(Disk { connection, is_suspect: false, files })
        });
        let disk = opened.await.map_err(|panic| failed(StoreErrorKind::Unavailable, panic))??;
        Ok(Self(Arc::new(Shared { queue: Mutex::default(), disk: Mutex::new(disk) })))
    }

    async fn call(&self, kind: Kind, sql: &'static str, values: Vec<Value>) -> Result<Rows, StoreError> {
        let (done, answer) = oneshot::channel();
        let is_served = {
            let mut queue = lock(&self.0.queue);
            queue.calls.push(Call { sql, values, kind, done });
            std::mem::replace(&mut queue.is_served, true)
        };
        if !is_served {
            let server = Server { shared: Arc::clone(&self.0), is_done: false };
            drop(spawn_blocking(move || server.run()));
        }
        answer.await.unwrap_or_else(|error| Err(failed(StoreErrorKind::Unknown, error)))
    }
}

impl Server {
    /// Also runs the calls that come meanwhile.
    fn run(mut self) {
        let shared = Arc::clone(&self.shared);
        let mut disk = lock(&shared.disk);
        loop {
            let calls = {
                let mut queue = lock(&shared.queue);
                (queue.is_served, self.is_done) = (!queue.calls.is_empty(), queue.calls.is_empty());
                std::mem::take(&mut queue.calls)
            };
            if self.is_done {
                return;
            }
            disk.serve(calls);
        }
    }
}

impl Drop for Server {
    /// The runtime ended before this server ran, or it panicked. The callers get an error, and the next call starts another one.
    fn drop(&mut self) {
        if !self.is_done {
            *lock(&self.shared.queue) = Queue::default();
        }
    }
}

impl Disk {
    fn serve(&mut self, mut calls: Vec<Call>) {
        // Their callers have left.
        calls.retain(|call| !call.done.is_closed());
        let answers = self.run(&calls);
        for (call, answer) in calls.into_iter().zip(answers) {
            let _ = call.done.send(answer);
        }
    }

    /// Runs the calls in one transaction.
    fn run(&mut self, calls: &[Call]) -> Vec<Result<Rows, StoreError>> {
        let all = |kind, error: &dyn fmt::Display| {
            calls.iter().map(|_| Err(failed(kind, error.to_string()))).collect()
        };
        for (path, id) in &mut self.files {
            let now = file_id(path).ok();
            if id.is_some() && *id != now {
                let why =
                    "the file or its log was deleted or replaced: restore it, and start this process again";
                return all(StoreErrorKind::Unavailable, &why);
            }
            *id = now;
        }
        let kind = calls.iter().map(|call| call.kind).max().unwrap_or(Kind::Read);
        let (behavior, synchronous) = match kind {
            Kind::Read => (TransactionBehavior::Deferred, "NORMAL"),
            Kind::Write => (TransactionBehavior::Immediate, "NORMAL"),
            Kind::LastingWrite => (TransactionBehavior::Immediate, "FULL"),
        };
        let begun = self.repair().and_then(|()| {
            self.connection.pragma_update(None, "synchronous", synchronous)?;
            self.connection.transaction_with_behavior(behavior)
        });
        let transaction = match begun {
            Ok(transaction) => transaction,
            Err(error) => return all(kind_of(&error), &error),
        };
        let mut answers = Vec::with_capacity(calls.len());
        for call in calls {
            match call.run(&transaction) {
                // The error ended the whole transaction, for example because the disk is full.
                Err(error) if transaction.is_autocommit() => return all(kind_of(&error), &error),
                answer => answers.push(answer.map_err(|error| failed(kind_of(&error), error))),
            }
        }
        match transaction.commit() {
            Ok(()) => answers,
            Err(error) => {
                self.is_suspect = true;
                all(StoreErrorKind::Unknown, &error)
            }
        }
    }

    /// Writes the log into the database after a failed commit. The system reports a failed wait for the disk only
    /// once, and then shows data that is not on disk. So the next wait would prove nothing, unless the data is written again.
    fn repair(&mut self) -> rusqlite::Result<()> {
        if self.is_suspect {
            let is_busy =
                self.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0))?;
            if is_busy {
                return Err(rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_BUSY), None));
            }
            self.is_suspect = false;
        }
        Ok(())
    }
}

impl Call {
    fn run(&self, connection: &Connection) -> rusqlite::Result<Rows> {
        let mut statement = connection.prepare_cached(self.sql)?;
        let values = params_from_iter(self.values.iter().map(parameter));
        if self.kind == Kind::Read {
            let rows = statement
                .query_map(values, |row| Ok(row.get_ref(0)?.as_bytes()?.to_vec()))?
                .collect::<Result<_, _>>()?;
            return Ok((0, rows));
        }
        Ok((statement.execute(values)?, Vec::new()))
    }
}

/// `Value` does not implement `ToSql`, since the method of that trait differs between the supported versions.
fn parameter(value: &Value) -> &dyn ToSql {
    match value {
        Value::Text(text) => text,
        Value::Number(number) => number,
        Value::Bytes(bytes) => bytes,
    }
}

/// The kind of an error before the commit.
fn kind_of(error: &rusqlite::Error) -> StoreErrorKind {
    let is_damaged = error.sqlite_error_code() == Some(ffi::ErrorCode::DatabaseCorrupt);
    if is_damaged { StoreErrorKind::Corrupt } else { StoreErrorKind::Unavailable }
}

fn failed(kind: StoreErrorKind, error: impl Into<BoxError>) -> StoreError {
    StoreError::new(kind, "sqlite").with_source(error)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A transaction that a panic interrupted was rolled back.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[async_trait]
impl Database for SqliteJournal {
    fn now(&self) -> SystemTime {
        clock::now()
    }

    async fn write(&self, sql: &'static str, values: Vec<Value>, lasting: bool) -> Result<usize, StoreError> {
        let kind = if lasting { Kind::LastingWrite } else { Kind::Write };
        Ok(self.call(kind, sql, values).await?.0)
    }

    async fn read(&self, sql: &'static str, values: Vec<Value>) -> Result<Vec<Vec<u8>>, StoreError> {
        Ok(self.call(Kind::Read, sql, values).await?.1)
    }
}

impl fmt::Debug for SqliteJournal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqliteJournal").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Draft, Host, Journal as _, draft::random_key, journal::Entry};

    #[tokio::test]
    async fn after_a_failed_commit_the_log_is_written_again() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("intents.db");
        let journal = SqliteJournal::open(&path).await.expect("it opens");
        let log = || path.with_extension("db-wal").metadata().map_or(0, |log| log.len());
        let draft = Draft::new(http::Request::post("https://a.example/").body("a body").expect("a request"));
        let entry = Entry::new("a", random_key(), draft, &Host::idem(), clock::now());
        assert!(journal.add(&entry).await.expect("added"));
        assert!(log() > 0);
        lock(&journal.0.disk).is_suspect = true;
        assert_eq!(journal.find("a").await.expect("it answers"), Some(entry));
        assert_eq!(log(), 0);
        assert!(!lock(&journal.0.disk).is_suspect);
    }
}
