//! The job that an order queues: it charges a fee under a key, and books it in a row.

use std::{sync::OnceLock, time::Duration};

use axum::Json;
use idem::{Effect, Engine, Job, Operation, engine::EffectName, outbox::Message};

use super::Store;
use crate::provider::Provider;

pub(super) const FEE: EffectName<String> = EffectName::new("fee");

/// The beginning of the items whose fees this process does not book.
static HELD: OnceLock<String> = OnceLock::new();

/// The input is the order's item, and the result is the charge.
pub(super) type Fee = Job<String, String>;

pub(super) fn job(engine: &Engine, store: Store, provider: Provider, window: Duration) -> Fee {
    Job::new(engine, "fee", async move |mut op: Operation, item: String| {
        let call =
            async |key: idem::engine::ProviderKey| Ok(provider.charge(&name(&item), &key.hex()).await?);
        let charge = op.effect(FEE, Effect::keyed(window), call).await?;
        if HELD.get().is_some_and(|held| item.starts_with(held)) {
            return Err("the driver holds this fee".into());
        }
        let mut tx = store.begin(op).await?;
        sqlx::query("INSERT INTO fees (item, charge) VALUES ($1, $2)")
            .bind(&item)
            .bind(&charge)
            .execute(&mut *tx)
            .await?;
        Ok(tx.finish(charge).await?)
    })
}

pub(super) fn message(fee: &Fee, item: &str) -> Result<Message, idem::Error> {
    Ok(fee.message(name(item), item.to_owned())?)
}

/// Lets the driver keep jobs half done until it has replaced this process.
pub(super) async fn hold(Json(prefix): Json<String>) {
    HELD.get_or_init(|| prefix);
}

/// The job's key, and its item in the provider's ledger.
fn name(item: &str) -> String {
    format!("fee-{item}")
}
