//! The smallest safe change to a copy of the schedule of 0.1.6. It keeps the keys and the cancel.

use idem::{BoxError, KeyStatus};
use subscriptions::subscription::Due;

use super::released::Billing;

pub(super) const ADD_DECLINES: &str = "ALTER TABLE subscriptions ADD declines bigint NOT NULL DEFAULT 0";
pub(super) const PAID: &str = "UPDATE subscriptions
    SET period = period + 1, attempt = 0, declines = 0, due_at = $3 + 30 * 86400
    WHERE id = $1 AND period = $2 RETURNING id, period, attempt, due_at";
pub(super) const DECLINED: &str = "UPDATE subscriptions SET attempt = attempt + 1,
    declines = declines + 1, active = active AND declines < 3, due_at = $3 + 3 * 86400
    WHERE id = $1 AND period = $2 RETURNING id, period, attempt, due_at";
/// Every caller of the cancel gets `Cancelled`, so the attempt decides between two moves.
const MOVE: &str = "UPDATE subscriptions SET attempt = attempt + 1, due_at = $4
    WHERE id = $1 AND period = $2 AND attempt = $3";

/// Respond to `false` with 409.
pub(super) async fn move_renewal(billing: &Billing, due: &Due, due_at: i64) -> Result<bool, BoxError> {
    let (id, period, attempt) = due;
    // A date that is too far away has to fail before the cancel.
    let message = billing.next_renewal((id.clone(), *period, attempt + 1, due_at))?;
    if billing.job().cancel(due).await? != KeyStatus::Cancelled {
        return Ok(false);
    }

    let update = sqlx::query(MOVE).bind(id).bind(period).bind(attempt).bind(due_at);
    let mut tx = billing.store.pool().begin().await?;
    if update.execute(&mut *tx).await?.rows_affected() == 0 {
        return Ok(false);
    }
    billing.store.outbox().add(&mut tx, message).await?;
    billing.store.commit(tx).await?;
    Ok(true)
}

/// Run it regularly, since a move can still fail after its cancel.
pub(super) async fn repair(billing: &Billing) -> Result<(), BoxError> {
    let active = sqlx::query_as("SELECT id, period, attempt, due_at FROM subscriptions WHERE active");
    for (id, period, attempt, due_at) in active.fetch_all(billing.store.pool()).await? {
        let due: Due = (id, period, attempt);
        if billing.engine.status(&billing.job().id(&due)?).await? == KeyStatus::Cancelled {
            move_renewal(billing, &due, due_at).await?;
        }
    }
    Ok(())
}
