//! The payment provider. The tutorial's `provider.rs` shows a client over HTTP.

use std::collections::HashMap;

use async_trait::async_trait;
use idem::prelude::*;
use tokio::sync::Mutex;

/// The id of the charge, or `None` if nothing was charged.
pub type Outcome = Option<String>;

/// What a call sends. It has to be the same in each repeat.
pub struct Bill {
    pub account: String,
    pub period: i64,
    pub cents: i64,
}

#[async_trait]
pub trait Provider: Send + Sync {
    /// Charges the account's stored card. Return `None` for a decline, and for any other permanent refusal of
    /// a first call. After an error, the job runs again, and the renewal cannot be moved meanwhile.
    ///
    /// Return `Fault::unknown` for a pending debit. As `None` it would be debited again, and as an id it
    /// would be invoiced before the money has come.
    async fn charge(&self, key: &ProviderKey, bill: &Bill) -> Result<Outcome, Fault>;

    /// Looks for the charge with this key. Return `DidNotHappen` only if that is certain,
    /// `StillUnknown` while it is pending, and `Happened(None)` once it has failed.
    async fn find(&self, key: &ProviderKey) -> Result<Finding<Outcome>, BoxError>;
}

/// Prints its charges, and remembers their keys until the process ends.
#[derive(Default)]
pub struct MockProvider {
    charges: Mutex<HashMap<String, String>>,
}

#[async_trait]
impl Provider for MockProvider {
    async fn charge(&self, key: &ProviderKey, bill: &Bill) -> Result<Outcome, Fault> {
        let mut charges = self.charges.lock().await;
        let id = charges.entry(key.hex()).or_insert_with(|| {
            println!("provider: {} cents from {} for period {}", bill.cents, bill.account, bill.period);
            format!("ch_{}", uuid::Uuid::new_v4().simple())
        });
        Ok(Some(id.clone()))
    }

    async fn find(&self, key: &ProviderKey) -> Result<Finding<Outcome>, BoxError> {
        Ok(match self.charges.lock().await.get(&key.hex()) {
            Some(id) => Finding::Happened(Some(id.clone())),
            None => Finding::DidNotHappen,
        })
    }
}
