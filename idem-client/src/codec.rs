//! Changes requests before a journal stores them.

use std::fmt::Debug;

use async_trait::async_trait;
use idem_core::BoxError;

use crate::Draft;

/// Changes requests on their way to the journal and back, so that the journal holds no secrets.
///
/// For example, replace a card number by a reference, or encrypt the body. [`reveal`](Self::reveal) has to restore every byte,
/// because its result is sent, and is compared with a second draft of the same name. Leave the host of the address as it is.
#[async_trait]
pub trait Codec: Debug + Send + Sync + 'static {
    /// Returns the request as it is stored.
    ///
    /// # Errors
    /// Any error. Then nothing is recorded.
    async fn hide(&self, draft: Draft) -> Result<Draft, BoxError>;

    /// Returns the request as it is sent. This is the inverse of [`hide`](Self::hide).
    ///
    /// # Errors
    /// Any error. Then nothing is sent, and the intent stays as it is.
    async fn reveal(&self, written: Draft) -> Result<Draft, BoxError>;
}
