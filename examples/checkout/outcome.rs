//! What a session means for its order, and the one function that books it.

use idem::prelude::*;
use serde::{Deserialize, Serialize};

use super::{
    Connection,
    fulfil::FULFIL,
    remote::{Payment, Session, Status},
};

const END_ORDER: &str =
    "UPDATE orders SET state = $2, payment = $3 WHERE id = $1 AND state = 'reserved' RETURNING item";
const RETURN_UNIT: &str = "UPDATE stock SET units = units + 1 WHERE item = $1";

/// idem stores it as JSON, so its variants keep their names.
#[derive(Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// With the payment's id.
    Paid(String),
    Released,
}

/// Returns `None` while money can still arrive.
pub(crate) fn outcome_of(session: &Session) -> Option<Outcome> {
    match (session.status, &session.payment) {
        (_, Some((id, Payment::Succeeded))) => Some(Outcome::Paid(id.clone())),
        (Status::Expired, None) | (Status::Expired | Status::Complete, Some((_, Payment::Failed))) => {
            Some(Outcome::Released)
        }
        // After a declined card, the session stays open, and the customer tries another.
        (Status::Open, _) | (Status::Complete, None) | (_, Some((_, Payment::Processing))) => None,
    }
}

/// Whoever comes second changes nothing. The caller queues the returned job in its own kind of transaction.
pub(crate) async fn book(
    tx: &mut Connection,
    order: &str,
    outcome: Outcome,
) -> Result<Option<Message>, Problem> {
    let end =
        |state, payment| sqlx::query_scalar::<_, String>(END_ORDER).bind(order).bind(state).bind(payment);
    match outcome {
        Outcome::Paid(payment) => {
            if end("paid", Some(payment)).fetch_optional(tx).await?.is_some() {
                return Ok(Some(FULFIL.message(order, order.to_owned())?));
            }
        }
        Outcome::Released => {
            if let Some(item) = end("released", None).fetch_optional(&mut *tx).await? {
                sqlx::query(RETURN_UNIT).bind(item).execute(tx).await?;
            }
        }
    }
    Ok(None)
}
