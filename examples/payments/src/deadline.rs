use std::time::Duration;

use idem::{BoxError, Delayed, Effect, JobName, Operation};

use crate::{App, settlement::settle};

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
    let state = match op.effect("cancel", Effect::repeatable(), call).await? {
        Cancellation::Paid => "paid",
        Cancellation::Cancelled => "failed",
        Cancellation::NotPending => return Ok(()),
    };

    let mut tx = app.store.begin(op).await?;
    for message in settle(&mut tx, &id, state).await? {
        tx.emit(message).await?;
    }
    Ok(tx.finish(()).await?)
}
