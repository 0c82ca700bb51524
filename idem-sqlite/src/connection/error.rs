//! Translates the errors of SQLite into the kinds of `StoreError`.

use std::{borrow::Cow, sync::Arc};

use idem_core::error::{
    StoreError,
    StoreErrorKind::{self, Corrupt, Invalid, Unavailable, Unknown},
};

const NO_TABLES: &str = "the tables are missing; call migrate";
const NO_DATABASE: &str = "the file is no SQLite database";
const VIOLATED: &str = "a constraint is violated";
const FULL: &str = "the disk is full";
const BUSY: &str =
    "the database file is busy: another transaction held the write lock for longer than lock_timeout";
const DEAD_THREAD: &str = "the thread of sqlx for this connection has panicked, as it does for the parameter $0, so a \
    result may have lacked rows";
const CORRUPT: &str = "SQLite could not read a page; `idem check` or `PRAGMA integrity_check` shows whether the file is damaged";

/// An error that does not name its call yet. It is `Clone`, so that all calls of a group commit can share it.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    kind: StoreErrorKind,
    reason: Cow<'static, str>,
    source: Option<Arc<sqlx::Error>>,
}

impl Failure {
    pub(crate) fn new(kind: StoreErrorKind, reason: impl Into<Cow<'static, str>>) -> Self {
        Self { kind, reason: reason.into(), source: None }
    }

    pub(crate) fn invalid(reason: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Invalid, reason)
    }

    pub(crate) fn column(name: &str) -> Self {
        Self::new(Corrupt, format!("the column {name} does not decode"))
    }

    pub(crate) fn no_tables() -> Self {
        Self::invalid(NO_TABLES)
    }

    /// Rewords "the tables are missing" if this process has used the tables. `migrate` is the wrong advice
    /// then, because new tables would know no key.
    pub(super) fn after_tables(self, were_there: bool) -> Self {
        let gone = "the tables have gone: they were dropped, or the database file was deleted or replaced";
        if were_there && [NO_TABLES, NO_DATABASE].contains(&&*self.reason) {
            Self::invalid(gone)
        } else {
            self
        }
    }

    pub(crate) fn busy() -> Self {
        Self::new(Unavailable, BUSY)
    }

    /// Converts an error in a transaction of the application. "Busy" gets another text there, because SQLite
    /// refuses the first write of a transaction that has read without any wait.
    pub(crate) fn of_application(error: sqlx::Error) -> Self {
        let failure = Self::from(error);
        let reason = "the database file is busy: another transaction has the write lock, or has written since \
            this one began to read; begin with BEGIN IMMEDIATE to wait for the lock";
        if failure.is_busy() { Self { reason: reason.into(), ..failure } } else { failure }
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.reason == BUSY
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.kind == Unknown
    }

    /// Makes the outcome unknown, because a failed commit may still be in the write-ahead log, unless it was
    /// refused or the disk was full.
    pub(crate) fn at_commit(self) -> Self {
        if self.kind == Invalid || self.reason == FULL { self } else { Self { kind: Unknown, ..self } }
    }

    /// Turns a violated constraint into `Unavailable`. At the commit of a handler's transaction, the
    /// constraint is about the handler's rows, so the store's call was not invalid.
    pub(crate) fn at_commit_of_handler(self) -> Self {
        if self.reason == VIOLATED { Self { kind: Unavailable, ..self } } else { self }
    }

    /// Returns the `StoreError` for the call with this name.
    pub(crate) fn of(self, operation: &'static str) -> StoreError {
        let error = StoreError::new(self.kind, operation).because(self.reason);
        match self.source {
            Some(source) => error.with_source(source),
            None => error,
        }
    }
}

impl From<sqlx::Error> for Failure {
    fn from(error: sqlx::Error) -> Self {
        let database_error = error.as_database_error();
        if database_error.is_some_and(|it| it.message().starts_with("no such table: idempotency_key")) {
            return Self::no_tables();
        }
        // The low byte is SQLite's primary result code.
        let code = database_error.and_then(|it| it.code()?.parse::<i32>().ok()).map(|code| code & 0xff);
        let (kind, reason) = match code {
            Some(5 | 6) => (Unavailable, BUSY),
            Some(3 | 8 | 14) => {
                (Unavailable, "the database file and its folder must be readable and writable")
            }
            Some(10) => (Unavailable, "the disk has failed, or is full"),
            Some(11) => (Corrupt, CORRUPT),
            Some(13) => (Unavailable, FULL),
            Some(18) => (Invalid, "a record may have at most 1,000,000,000 bytes"),
            Some(19) => (Invalid, VIOLATED),
            Some(26) => (Invalid, NO_DATABASE),
            Some(1) => (Invalid, "SQLite refused the statement"),
            _ if matches!(error, sqlx::Error::ColumnDecode { .. }) => (Corrupt, "a column does not decode"),
            _ if matches!(error, sqlx::Error::WorkerCrashed) => (Unavailable, DEAD_THREAD),
            _ => (Unavailable, "SQLite has failed"),
        };
        Self { kind, reason: reason.into(), source: Some(Arc::new(error)) }
    }
}

/// Awaits `work`, and turns its failure into a `StoreError` that names the call.
pub(crate) async fn named<T>(
    operation: &'static str,
    work: impl Future<Output = Result<T, Failure>> + Send,
) -> Result<T, StoreError> {
    work.await.map_err(|failure| failure.of(operation))
}
