//! The payment provider, and a fake that honours keys.

use std::collections::HashMap;

use async_trait::async_trait;
use idem::BoxError;
use tokio::sync::Mutex;

#[async_trait]
pub(crate) trait Bank: Send + Sync {
    /// Returns the id of the charge, or `None` for a decline. After an error, the card may have been charged.
    async fn charge(&self, key: &str, card: &str, cents: i64) -> Result<Option<String>, BoxError>;
}

#[derive(Default)]
pub(crate) struct FakeBank(Mutex<Ledger>);

#[derive(Default)]
struct Ledger {
    /// The first outcome of each key, which every repeat gets.
    outcomes: HashMap<String, Option<String>>,
    loses_reply: bool,
}

impl FakeBank {
    pub(crate) async fn lose_next_reply(&self) {
        self.0.lock().await.loses_reply = true;
    }

    pub(crate) async fn charges(&self) -> Vec<String> {
        self.0.lock().await.outcomes.values().flatten().cloned().collect()
    }
}

#[async_trait]
impl Bank for FakeBank {
    async fn charge(&self, key: &str, card: &str, _cents: i64) -> Result<Option<String>, BoxError> {
        let mut ledger = self.0.lock().await;
        let charge = (card == "good").then(|| format!("ch_{}", ledger.outcomes.len() + 1));
        let outcome = ledger.outcomes.entry(key.to_owned()).or_insert(charge).clone();
        if std::mem::take(&mut ledger.loses_reply) { Err("timed out".into()) } else { Ok(outcome) }
    }
}
