//! The errors of other drivers, which are judged like those of sqlx.

use std::{borrow::Cow, error::Error, fmt, io};

use idem_core::BoxError;
use sqlx::error::{DatabaseError, ErrorKind};

use crate::connection::{Failure, after_sending, answered};

/// The failure of a call of a [`Transaction`](super::Transaction).
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct DriverError {
    message: String,
    sqlstate: Option<String>,
}

impl DriverError {
    /// Takes the driver's error, and the SQLSTATE if the server has sent one. Without it, the failure counts
    /// as temporary.
    ///
    /// Only the first line of the message is kept, since the server's details may quote keys and answers.
    pub fn new(error: impl fmt::Display, sqlstate: Option<&str>) -> Self {
        let message = error.to_string().lines().next().unwrap_or_default().to_owned();
        Self { message, sqlstate: sqlstate.map(Into::into) }
    }

    pub(crate) fn into_failure(self) -> Failure {
        match self.sqlstate.clone() {
            Some(code) => answered(&code, true, sqlx::Error::from(Answer(self)).into()),
            None => after_sending(io::Error::other(self).into()),
        }
    }
}

/// Keeps sqlx's trait off the public type.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct Answer(DriverError);

impl DatabaseError for Answer {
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
