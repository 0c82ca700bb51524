//! The job that an order queues: it charges a fee under a key, and books it in a row.

use std::{sync::OnceLock, time::Duration};

use axum::Json;
use idem::{BoxError, Effect, JobName, Operation, engine::EffectName, outbox::Message};

use super::shop::{Shop, has_write_set, policy};

pub(super) const FEE: EffectName<String> = EffectName::new("fee");

/// The beginning of the items whose fees this process does not book.
static HELD: OnceLock<String> = OnceLock::new();

/// The input is the order's item, and the result is the charge.
///
/// A job runs again if its key ends before its message, which a burst can hold up for any time.
pub(super) const JOB: JobName<String, String> =
    JobName::new("fee").policy(|| policy(Duration::from_hours(30 * 24)));

pub(super) async fn charge(mut op: Operation, shop: Shop, item: String) -> Result<String, BoxError> {
    let Shop { store, provider, retention: window } = shop;
    let call = async |key: idem::engine::ProviderKey| Ok(provider.charge(&name(&item), &key.hex()).await?);
    let charge = op.effect(FEE, Effect::keyed(window), call).await?;
    if HELD.get().is_some_and(|held| item.starts_with(held)) {
        return Err("the driver holds this fee".into());
    }
    let insert = sqlx::query("INSERT INTO fees (item, charge) VALUES ($1, $2)").bind(&item).bind(&charge);
    if has_write_set(&item) {
        return Ok(store.write_set(op).execute(insert).finish(charge).await?);
    }
    let mut tx = store.begin(op).await?;
    insert.execute(&mut *tx).await?;
    Ok(tx.finish(charge).await?)
}

pub(super) fn message(item: &str) -> Result<Message, idem::Error> {
    Ok(JOB.message(name(item), item.to_owned())?)
}

/// Lets the driver keep jobs half done until it has replaced this process.
pub(super) async fn hold(Json(prefix): Json<String>) {
    HELD.get_or_init(|| prefix);
}

/// The job's key, and its item in the provider's ledger.
fn name(item: &str) -> String {
    format!("fee-{item}")
}
