use std::time::Duration;

use idem::{BoxError, Delayed, Effect, JobName, Operation, outbox::Message};
use serde_json::json;

use crate::App;

/// How long a payment may stay pending.
pub const DEADLINE: Duration = Duration::from_hours(1);
/// Its key and its input are the id of a payment.
pub const CANCEL: JobName<String, (), Delayed> =
    JobName::new("cancel payment").longest_delay(DEADLINE.saturating_mul(2));

const IS_PENDING: &str = "SELECT 1 FROM payments WHERE id = $1 AND state = 'pending'";
const FAIL: &str = "UPDATE payments SET state = 'failed' WHERE id = $1 AND state = 'pending'";
const FREE_ORDER: &str = "DELETE FROM orders WHERE payment = $1";

pub async fn cancel(mut op: Operation, app: App, id: String) -> Result<(), BoxError> {
    // A second cancellation does no harm, so each call may read the row anew.
    let call = async |_| {
        let pending = sqlx::query(IS_PENDING).bind(&id).fetch_optional(app.store.pool()).await?;
        Ok(pending.is_some() && app.provider.cancel(&id).await?)
    };
    let is_cancelled = op.effect("cancel", Effect::repeatable(), call).await?;

    let mut tx = app.store.begin(op).await?;
    if is_cancelled && sqlx::query(FAIL).bind(&id).execute(&mut *tx).await?.rows_affected() > 0 {
        sqlx::query(FREE_ORDER).bind(&id).execute(&mut *tx).await?;
        let payment = json!({ "id": id, "state": "failed" });
        tx.emit(Message::json("payment.failed", &payment)?.ordered_by(&id)?).await?;
    }
    Ok(tx.finish(()).await?)
}
