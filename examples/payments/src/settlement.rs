use idem::{Problem, outbox::Message};
use serde_json::json;

use crate::{Connection, receipt::RECEIPT};

/// A customer can still pay after a failure, so only `paid` is final.
pub const SETTLE: &str = "UPDATE payments SET state = $1 WHERE id = $2 AND state NOT IN ('paid', $1)";
/// Changes no row if another payment has the order.
pub const TAKE_ORDER: &str = "INSERT INTO orders SELECT account, order_id, id FROM payments WHERE id = $1
    ON CONFLICT (account, id) DO UPDATE SET payment = $1 WHERE orders.payment = $1";
pub const FREE_ORDER: &str = "DELETE FROM orders WHERE payment = $1";

/// Books a payment as `paid` or `failed`. Whoever comes second changes nothing, and gets no messages.
pub async fn settle(tx: &mut Connection, id: &str, state: &str) -> Result<Vec<Message>, Problem> {
    if sqlx::query(SETTLE).bind(state).bind(id).execute(&mut *tx).await?.rows_affected() == 0 {
        return Ok(Vec::new());
    }
    let update = sqlx::query(if state == "paid" { TAKE_ORDER } else { FREE_ORDER }).bind(id);
    let has_order = update.execute(tx).await?.rows_affected() > 0;
    let change = if state == "paid" && !has_order { "duplicate" } else { state };
    let event = Message::json(format!("payment.{change}"), &json!({ "id": id, "state": state }))?;
    let mut messages = vec![event.ordered_by(id)?];
    if state == "paid" {
        messages.push(RECEIPT.message(id, id.to_owned())?);
    }
    Ok(messages)
}
