//! The deadline of a copy whose open jobs may have recorded a boolean. The steps of an upgrade quote it.

use idem::{BoxError, Effect, Operation, outbox::Message};
use payments::App;
use payments::settlement::{FREE_ORDER, SETTLE, TAKE_ORDER};
use serde_json::json;

const IS_PENDING: &str = "SELECT 1 FROM payments WHERE id = $1 AND state = 'pending'";

#[derive(serde::Serialize, serde::Deserialize)]
enum Cancellation {
    /// The payment has succeeded first.
    Paid,
    /// `false` leaves nothing to book. It is stored as a bare boolean, as earlier copies have stored it.
    #[serde(untagged)]
    Cancelled(bool),
}

pub async fn cancel(mut op: Operation, app: App, id: String) -> Result<(), BoxError> {
    // A second cancellation does no harm, so each call may read the row anew.
    let call = async |_| {
        if sqlx::query(IS_PENDING).bind(&id).fetch_optional(app.store.pool()).await?.is_none() {
            return Ok(Cancellation::Cancelled(false));
        }
        Ok(if app.provider.cancel(&id).await? { Cancellation::Cancelled(true) } else { Cancellation::Paid })
    };
    let (state, update_order) = match op.effect("cancel", Effect::repeatable(), call).await? {
        Cancellation::Paid => ("paid", TAKE_ORDER),
        Cancellation::Cancelled(true) => ("failed", FREE_ORDER),
        Cancellation::Cancelled(false) => return Ok(()),
    };

    // These are the webhook's statements, so whichever comes second changes nothing.
    let mut tx = app.store.begin(op).await?;
    if sqlx::query(SETTLE).bind(state).bind(&id).execute(&mut *tx).await?.rows_affected() > 0 {
        let has_order = sqlx::query(update_order).bind(&id).execute(&mut *tx).await?.rows_affected() > 0;
        let change = if state == "paid" && !has_order { "duplicate" } else { state };
        let payment = json!({ "id": id, "state": state });
        tx.emit(Message::json(format!("payment.{change}"), &payment)?.ordered_by(&id)?).await?;
    }
    Ok(tx.finish(()).await?)
}
