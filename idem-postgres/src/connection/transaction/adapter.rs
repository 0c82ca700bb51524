//! The trait that adapts another driver to the store. Its errors are classified like those of sqlx.

use std::{borrow::Cow, error::Error, fmt, io};

use idem_core::BoxError;
use sqlx::error::{DatabaseError, ErrorKind};

use crate::connection::{Failure, after_sending, classify_sqlstate};

/// An open transaction that owns its connection. It must not be a savepoint of another one.
///
/// The store adds the time limits, calls [`rollback`](Self::rollback) when the handler drops the transaction,
/// and verifies the commit. If a call is dropped or fails, no other code may get the connection with the
/// transaction still open: roll it back, or have the pool discard the connection.
pub trait Transaction: Send + Sized + 'static {
    /// Runs one statement. All its parameters have the type `text`. It returns no row, or one row with the
    /// `text` column `value`.
    ///
    /// The statements are no stable interface. Do not log the parameters, which have keys and responses.
    fn fetch(
        &mut self,
        sql: &str,
        parameters: &[Option<String>],
    ) -> impl Future<Output = Result<Option<String>, DriverError>> + Send;

    /// Sends `COMMIT`.
    fn commit(self) -> impl Future<Output = Result<(), DriverError>> + Send;

    /// Sends `ROLLBACK`.
    fn rollback(self) -> impl Future<Output = Result<(), DriverError>> + Send;
}

/// The failure of a call of a [`Transaction`].
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct DriverError {
    message: String,
    pub(super) sqlstate: Option<String>,
}

impl DriverError {
    /// Takes the driver's error, and the SQLSTATE if the server has sent one. Without an SQLSTATE, the
    /// failure counts as temporary.
    ///
    /// Only the first line of the message is kept, since the server's details may quote keys and responses.
    pub fn new(error: impl fmt::Display, sqlstate: Option<&str>) -> Self {
        let message = error.to_string().lines().next().unwrap_or_default().to_owned();
        Self { message, sqlstate: sqlstate.map(Into::into) }
    }

    pub(crate) fn into_failure(self) -> Failure {
        match self.sqlstate.clone() {
            Some(code) => classify_sqlstate(&code, true, sqlx::Error::from(AsDatabaseError(self)).into()),
            None => after_sending(io::Error::other(self).into()),
        }
    }
}

/// Implements sqlx's `DatabaseError`, so that the public [`DriverError`] does not have to.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct AsDatabaseError(DriverError);

impl DatabaseError for AsDatabaseError {
    fn message(&self) -> &str {
        &self.0.message
    }

    fn code(&self) -> Option<Cow<'_, str>> {
        self.0.sqlstate.as_deref().map(Into::into)
    }

    fn as_error(&self) -> &(dyn Error + Send + Sync + 'static) {
        self
    }

    fn as_error_mut(&mut self) -> &mut (dyn Error + Send + Sync + 'static) {
        self
    }

    fn into_error(self: Box<Self>) -> BoxError {
        self
    }

    fn kind(&self) -> ErrorKind {
        ErrorKind::Other
    }
}
