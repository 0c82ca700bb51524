//! The error of everything that a person on call does.

use std::fmt;

use idem_core::error::{Invalid, StoreError};

/// Why nothing was done.
#[derive(thiserror::Error)]
pub enum Refused {
    /// The decision is not possible, or not yet. Nothing was written.
    #[error("{0}")]
    Decision(String),
    /// There is no such record. The text may be a key, so neither `Display` nor `Debug` shows it.
    #[error(
        "there is no record with this name, operation or key. Ended operations are deleted after their retention"
    )]
    NotFound(String),
    /// The store failed while a decision was sent.
    #[error("the database failed, and the decision may be written. Look at the operation again ({0})")]
    Unknown(StoreError),
    /// The store failed.
    #[error("the database failed ({0})")]
    Store(#[from] StoreError),
}

/// Refuses a decision.
///
/// # Errors
/// Always `Decision`.
pub fn refused<T>(why: impl Into<String>) -> Result<T, Refused> {
    Err(Refused::Decision(why.into()))
}

impl fmt::Debug for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decision(why) => f.debug_tuple("Decision").field(why).finish(),
            Self::NotFound(_) => f.debug_tuple("NotFound").finish_non_exhaustive(),
            Self::Unknown(error) => f.debug_tuple("Unknown").field(error).finish(),
            Self::Store(error) => f.debug_tuple("Store").field(error).finish(),
        }
    }
}

impl From<Invalid> for Refused {
    fn from(error: Invalid) -> Self {
        Self::Decision(error.to_string())
    }
}
