//! What the shop needs from other systems. The tutorial's `provider.rs` shows a client over HTTP.

use std::time::Duration;

use async_trait::async_trait;
use idem::prelude::*;
use serde::{Deserialize, Serialize};

/// The provider and the warehouse remember a key for at least this long.
pub(crate) const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

/// A new session, and the address of its page.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Page {
    pub(crate) session: String,
    /// Only an open session has one.
    pub(crate) url: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Status {
    Open,
    /// The customer has finished the page. After a bank debit, the money may take days, or never come.
    Complete,
    Expired,
}

/// The status of a session's payment, which Stripe calls a `PaymentIntent`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Payment {
    /// At Stripe, `requires_payment_method` or `canceled`.
    Failed,
    Succeeded,
    /// Any other status, such as `processing` or `requires_action`.
    Processing,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Session {
    pub(crate) status: Status,
    /// `None` until the customer tries to pay. A free order never has one, so this shop sells nothing for free.
    /// The text is the payment's id, by which the provider's reports know it.
    pub(crate) payment: Option<(String, Payment)>,
}

#[async_trait]
pub(crate) trait Provider: Send + Sync {
    /// Sends the key as the idempotency key and as metadata. Returns `None` for a definite refusal.
    async fn create(&self, key: &ProviderKey, order: &str, cents: i64) -> Result<Option<Page>, Fault>;
    /// Looks through the list of sessions for the one with this key in its metadata. `None` has to be certain.
    async fn find(&self, key: &ProviderKey) -> Result<Option<Page>, BoxError>;
    /// Fails unless the session is open.
    async fn expire(&self, session: &str) -> Result<(), BoxError>;
    /// Reads the session together with its payment.
    async fn fetch(&self, session: &str) -> Result<Session, BoxError>;
}

#[async_trait]
pub(crate) trait Warehouse: Send + Sync {
    /// Sends the key, and returns the id of the shipment. Without keys, use `Effect::at_most_once` for `KEYED`.
    async fn ship(&self, key: &ProviderKey, order: &str) -> Result<String, Fault>;
    /// Looks for the shipment with this key. After a wrong `None`, the order may be shipped twice.
    async fn find(&self, key: &ProviderKey) -> Result<Option<String>, BoxError>;
}
