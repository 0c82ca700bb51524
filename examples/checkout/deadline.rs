//! The job that ends an order even if no webhook comes.

use std::time::{Duration, SystemTime};

use idem::{Delayed, error::Invalid, prelude::*};
use serde::{Deserialize, Serialize};

use super::{
    app::App,
    outcome::{Outcome, book, outcome_of},
    remote::Status,
};

/// How long the customer has for the provider's page.
const HOLD: Duration = Duration::from_mins(30);
/// How often the shop asks about a payment that is processing.
const ROUND: Duration = Duration::from_hours(24);
pub(crate) const LAST_ROUND: u32 = 30;

/// Its key and its input are an order and a round, since a key runs only once.
pub(crate) const DEADLINE: JobName<(String, u32), (), Delayed> =
    JobName::new("deadline").longest_delay(ROUND.saturating_mul(2));

const RESERVED_SESSION: &str = "SELECT session FROM orders WHERE id = $1 AND state = 'reserved'";

#[derive(Serialize, Deserialize)]
enum Closed {
    Ended(Outcome),
    Processing,
    /// A webhook was first.
    Booked,
}

pub(crate) fn deadline_of(order: &str, round: u32) -> Result<Message, Invalid> {
    let due = (order.to_owned(), round);
    #[expect(clippy::disallowed_methods, reason = "the deadline is the shop's own")]
    let time = SystemTime::now() + if round == 0 { HOLD } else { ROUND };
    DEADLINE.message_at(&due, due.clone(), time)
}

/// If it keeps failing, the job ends as a dead letter, whose alert tells a person.
async fn close(app: &App, order: &str, round: u32) -> Result<Closed, Fault> {
    let reserved = sqlx::query_scalar::<_, String>(RESERVED_SESSION).bind(order);
    let Some(id) = reserved.fetch_optional(app.store.pool()).await? else { return Ok(Closed::Booked) };
    // The customer may be faster, so only the fetch after it says how the session has ended.
    let expired = app.provider.expire(&id).await;
    let session = app.provider.fetch(&id).await.map_err(Fault::unknown)?;
    match outcome_of(&session) {
        Some(outcome) => Ok(Closed::Ended(outcome)),
        None if session.status == Status::Open => {
            Err(Fault::unknown(expired.err().unwrap_or_else(|| "the session is still open".into())))
        }
        None if session.payment.is_none() => {
            Err(Fault::not_done("the session is complete, but has no payment"))
        }
        None if round < LAST_ROUND => Ok(Closed::Processing),
        None => Err(Fault::not_done("the payment is still processing in the last round; ask the provider")),
    }
}

pub(crate) async fn deadline(
    mut op: Operation,
    app: App,
    (order, round): (String, u32),
) -> Result<(), BoxError> {
    let closed = op.effect("close", Effect::repeatable(), async |_| close(&app, &order, round).await).await?;
    let mut tx = app.store.begin(op).await?;
    let next = match closed {
        Closed::Ended(outcome) => book(&mut tx, &order, outcome).await?,
        Closed::Processing => Some(deadline_of(&order, round + 1)?),
        Closed::Booked => None,
    };
    if let Some(job) = next {
        tx.emit(job).await?;
    }
    Ok(tx.finish(()).await?)
}
