//! Errors that say what to do next.

use std::{borrow::Cow, error};

use idem_core::{
    BoxError, StoredResponse,
    error::{Invalid, StoreError, StoreErrorKind},
};

/// The kind of an error, which says what to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A value or a setting is wrong. Nothing was written or sent.
    Invalid,
    /// Another request is recorded under this name. Nothing was written or sent. Use a new name for a new operation.
    OtherDraft,
    /// The intent belongs to another [account](crate::Client::each_attempt). Nothing was written or sent.
    OtherAccount,
    /// The intent is no longer in the journal, because another caller removed it. Nothing was sent.
    Gone,
    /// The journal or the codec failed. Call again: the operation keeps its key. If the journal is damaged,
    /// the text says so.
    Journal,
    /// The server says that the key stands for another request, so it did nothing for this one. This is a
    /// bug: two operations share a key, or the request was changed on its way. [`Error::answer`] has the
    /// server's response.
    KeyReused,
    /// This attempt was not sent: the sender refuses the address or a header, or `each_attempt` failed. The intent stays in the
    /// journal. Correct the cause, and send it again.
    Unsendable,
    /// The server gave no status of the key: the connection failed, or the path or the credentials are wrong.
    /// [`Error::answer`] has its response, if there was one. Call again.
    Unanswered,
}

/// Why a request was not recorded, or has no response.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    message: Cow<'static, str>,
    answer: Option<Box<StoredResponse>>,
    source: Option<BoxError>,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<Cow<'static, str>>) -> Self {
        Self { kind, message: message.into(), answer: None, source: None }
    }

    pub(crate) fn with_answer(self, answer: StoredResponse) -> Self {
        Self { answer: Some(Box::new(answer)), ..self }
    }

    pub(crate) fn with_source(self, source: impl Into<BoxError>) -> Self {
        Self { source: Some(source.into()), ..self }
    }

    /// The kind, which says what to do next.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// The server's response, if there is one: for `KeyReused` and `Unanswered`, and for `Journal` if the
    /// response could not be written.
    pub fn answer(&self) -> Option<&StoredResponse> {
        self.answer.as_deref()
    }
}

impl From<Invalid> for Error {
    fn from(error: Invalid) -> Self {
        Self::new(ErrorKind::Invalid, error.to_string())
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        // The store's own advice is about the journal, and a reader would take it for the operation.
        let (cause, advice) =
            (innermost_cause(&error), StoreError::new(error.kind(), error.operation()).to_string());
        let cause = cause.strip_prefix(&advice).map_or_else(|| format!(" ({cause})"), ToOwned::to_owned);
        let text = if error.kind() == StoreErrorKind::Corrupt {
            format!(
                "the journal cannot be read{cause}; restore it, and look up the operations that began since"
            )
        } else if error.kind() == StoreErrorKind::Invalid {
            format!("the journal cannot be used{cause}")
        } else {
            format!(
                "the journal failed{cause}; the operation may have happened. Call again with the same name"
            )
        };
        Self::new(ErrorKind::Journal, text).with_source(error)
    }
}

/// Returns the text at the end of an error's chain of sources, without the secrets of its URLs.
pub(crate) fn innermost_cause(error: &dyn error::Error) -> String {
    error.source().map_or_else(|| idem_core::store::__private::causes(error), innermost_cause)
}
