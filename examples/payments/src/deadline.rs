use std::time::Duration;

use idem::{BoxError, Delayed, Effect, JobName, Operation, outbox::Message};
use serde_json::json;

use crate::webhook::{FREE_ORDER, SETTLE, TAKE_ORDER};
use crate::{App, receipt::RECEIPT};

/// How long a payment may stay pending.
pub const DEADLINE: Duration = Duration::from_hours(1);
/// Its key and its input are the id of a payment.
pub const CANCEL: JobName<String, (), Delayed> =
    JobName::new("cancel payment").longest_delay(DEADLINE.saturating_mul(2));

const IS_PENDING: &str = "SELECT 1 FROM payments WHERE id = $1 AND state = 'pending'";

#[derive(serde::Serialize, serde::Deserialize)]
enum Cancellation {
    Cancelled,
    /// The payment has succeeded first.
    Paid,
    /// A webhook has booked the payment's outcome already.
    NotPending,
}

pub async fn cancel(mut op: Operation, app: App, id: String) -> Result<(), BoxError> {
    // A second cancellation does no harm, so each call may read the row anew.
    let call = async |_| {
        if sqlx::query(IS_PENDING).bind(&id).fetch_optional(app.store.pool()).await?.is_none() {
            return Ok(Cancellation::NotPending);
        }
        Ok(if app.provider.cancel(&id).await? { Cancellation::Cancelled } else { Cancellation::Paid })
    };
    let (state, update_order) = match op.effect("cancel", Effect::repeatable(), call).await? {
        Cancellation::Paid => ("paid", TAKE_ORDER),
        Cancellation::Cancelled => ("failed", FREE_ORDER),
        Cancellation::NotPending => return Ok(()),
    };

    // These are the webhook's statements, so whichever comes second changes nothing.
    let mut tx = app.store.begin(op).await?;
    if sqlx::query(SETTLE).bind(state).bind(&id).execute(&mut *tx).await?.rows_affected() > 0 {
        let has_order = sqlx::query(update_order).bind(&id).execute(&mut *tx).await?.rows_affected() > 0;
        let change = if state == "paid" && !has_order { "duplicate" } else { state };
        let payment = json!({ "id": id, "state": state });
        tx.emit(Message::json(format!("payment.{change}"), &payment)?.ordered_by(&id)?).await?;
        if state == "paid" {
            tx.emit(RECEIPT.message(&id, id.clone())?).await?;
        }
    }
    Ok(tx.finish(()).await?)
}
