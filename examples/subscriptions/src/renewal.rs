//! The job that takes a row, charges one period, and queues its successor.

use std::time::Duration;

use chrono::{DateTime, Utc};
use idem::{Delayed, error::Invalid, prelude::*};
use serde::{Deserialize, Serialize};

use crate::app::App;
use crate::provider::{Bill, Outcome};
use crate::subscription::{Due, Subscription};

/// The delay covers the rest of this month, and one more that is paid early.
pub const RENEWAL: JobName<Due, Renewal, Delayed> =
    JobName::new("renewal").longest_delay(Duration::from_hours(70 * 24));

pub const CHARGE: EffectName<Outcome> = EffectName::new("charge");
/// The provider remembers a key for at least this long.
const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

/// It never sets `active`, because the customer may have paused since the row was read.
const BOOK: &str = "UPDATE subscriptions
    SET period = $5, version = $6, due_at = $7, declines = $8, active = active AND $9, charging = false
    WHERE (id, period, version, charging) = ($1, $2, $3, $4)";
const ADD_INVOICE: &str = "INSERT INTO invoices (subscription, period, charge) VALUES ($1, $2, $3)";

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Renewal {
    NotDue,
    /// Also if the customer has paused before the call.
    Declined,
    Paid,
}

pub fn renewal_at(due: &Due, time: DateTime<Utc>) -> Result<Message, Invalid> {
    RENEWAL.message_at(due, due.clone(), time)
}

const TAKE: &str = "UPDATE subscriptions SET charging = true
    WHERE (id, period, version) = ($1, $2, $3) AND active AND NOT charging RETURNING cents";

pub async fn renew(mut op: Operation, app: App, due: Due) -> Result<Renewal, BoxError> {
    let (id, period, version) = &due;
    let take = sqlx::query_scalar(TAKE).bind(id).bind(period).bind(version);
    match app.store.step(&mut op, "take", async |tx| Ok(take.fetch_optional(&mut **tx).await?)).await? {
        Some(cents) => charge(op, app, due, cents).await,
        None => Ok(Renewal::NotDue),
    }
}

/// `cents` is the price that the step has recorded. The row's price may change between two runs.
pub async fn charge(mut op: Operation, app: App, due: Due, cents: i64) -> Result<Renewal, BoxError> {
    let (id, period, _) = &due;
    let row = Subscription::load(&app.store, id).await?;
    let bill = Bill { account: row.account.clone(), period: *period, cents };
    let call = async |key: ProviderKey| {
        // The customer has left while the provider refused calls. A call that may have happened is repeated
        // all the same, so that its charge is booked.
        if !row.active && !key.is_repeat() {
            return Ok(None);
        }
        app.provider.charge(&key, &bill).await
    };
    let outcome = op.effect(CHARGE.reference(id), KEYED, call).await?;
    book(op, &app, &due, &row, outcome).await
}

/// Commits the invoice, the freed row and the next job together, so that the chain cannot break.
pub async fn book(
    op: Operation,
    app: &App,
    due: &Due,
    row: &Subscription,
    outcome: Outcome,
) -> Result<Renewal, BoxError> {
    let (id, period, version) = due;
    let (next, result) = match outcome {
        Some(_) => (row.after_payment(Utc::now()), Renewal::Paid),
        None => (row.after_decline(Utc::now()), Renewal::Declined),
    };
    let update = sqlx::query(BOOK)
        .bind(id)
        .bind(period)
        .bind(version)
        .bind(row.charging)
        .bind(next.period)
        .bind(next.version)
        .bind(next.due_at.timestamp())
        .bind(next.declines)
        .bind(next.has_tries_left());

    let mut tx = app.store.begin(op).await?;
    if row.due() != *due || update.execute(&mut *tx).await?.rows_affected() == 0 {
        return Err("the subscription has changed, so nothing was booked".into());
    }
    if let Some(charge) = outcome {
        sqlx::query(ADD_INVOICE).bind(id).bind(period).bind(charge).execute(&mut *tx).await?;
    }
    tx.emit(renewal_at(&next.due(), next.due_at)?).await?;
    Ok(tx.finish(result).await?)
}
