//! Sends a request once.

use std::fmt::Debug;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use idem_core::BoxError;

use crate::{error::innermost_cause, retry::Failed};

#[cfg(feature = "reqwest")]
mod reqwest;
#[cfg(feature = "tower")]
mod tower;

#[cfg(feature = "reqwest")]
pub use self::reqwest::Reqwest;
#[cfg(feature = "tower")]
pub use self::tower::Tower;

/// The maximum length of an answer's body, in bytes.
#[cfg(any(feature = "reqwest", feature = "tower"))]
const LARGEST_ANSWER: usize = 1 << 24;

/// Sends a request once, and reads the whole response.
///
/// A sender follows no redirects, makes no retries and sends nothing as TLS early data. Each of these can repeat a
/// request, and a server could not tell such a repeat from any other, so only the sender's caller decides about
/// repeats. The caller also limits the time: it drops the future of a call that takes too long.
#[async_trait]
pub trait Sender: Debug + Send + Sync {
    /// Sends one request. A request with [`FreshConnection`] in its extensions needs a new connection.
    ///
    /// # Errors
    /// [`SendError`], which says whether the request may have arrived.
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, SendError>;
}

/// Marks a request whose previous attempt broke, timed out, or got 408 or 421.
///
/// **Source:** RFC 9110, sections 15.5.9 and 15.5.20.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FreshConnection;

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.text())]
pub struct SendError {
    failed: Failed,
    source: BoxError,
}

impl SendError {
    /// A failure with its cause. Use [`Failed::Broken`] unless it is certain that nothing was sent.
    pub fn new(failed: Failed, cause: impl Into<BoxError>) -> Self {
        Self { failed, source: cause.into() }
    }

    /// Whether the request may have arrived.
    pub fn failed(&self) -> Failed {
        self.failed
    }

    /// The innermost cause, such as "connection refused".
    pub(crate) fn cause(&self) -> String {
        innermost_cause(&*self.source)
    }

    fn text(&self) -> &'static str {
        match self.failed {
            Failed::NotSent => "the request was not sent",
            Failed::Broken => "the request may have arrived, but there is no response",
            Failed::Unsendable => "the request cannot be sent",
        }
    }
}
