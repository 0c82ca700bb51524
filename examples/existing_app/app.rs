//! What the handlers share.

use std::{sync::Arc, time::SystemTime};

use async_trait::async_trait;
use idem::BoxError;

use super::{Store, repository::Repository};

/// Each method returns the id of what it has created, or `None` if the bank has definitely declined.
#[async_trait]
pub(crate) trait Bank: Send + Sync {
    async fn charge(&self, key: String, cents: i64) -> Result<Option<String>, BoxError>;
    async fn refund(&self, key: String, charge: &str, cents: u32) -> Result<Option<String>, BoxError>;
}

#[derive(Clone)]
pub(crate) struct App {
    pub(crate) store: Store,
    pub(crate) repository: Arc<dyn Repository>,
    pub(crate) bank: Arc<dyn Bank>,
    pub(crate) now: Arc<dyn Fn() -> SystemTime + Send + Sync>,
}

impl App {
    /// The shop's time, in seconds since 1970.
    pub(crate) fn seconds(&self) -> i64 {
        (self.now)().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |time| time.as_secs().cast_signed())
    }
}
