//! What a customer can do. No route calls the provider or cancels a job.

use axum::{Extension, Json, extract::State, http::StatusCode};
use chrono::{DateTime, Utc};
use idem::prelude::*;
use serde::Deserialize;
use serde_json::json;
use uuid::Uuid;

use crate::app::{Account, App};
use crate::subscription::{Subscription, decode_time};
use crate::{calendar::a_month_after, renewal::renewal_at};

const MONTHLY_CENTS: i64 = 900;

/// Two browser tabs send two keys, so the unique account has to refuse the second row.
const SUBSCRIBE: &str = "INSERT INTO subscriptions (id, account, cents, due_at) VALUES ($1, $2, $3, $4)
    ON CONFLICT (account) DO NOTHING RETURNING id, period, version";
/// It keeps the version, so that an open charge is still booked.
const PAUSE: &str = "UPDATE subscriptions SET active = false WHERE account = $1";

const MOVE: &str = "UPDATE subscriptions SET version = version + 1, due_at = $4
    WHERE (account, period, version) = ($1, $2, $3) AND NOT charging AND active
    RETURNING id, period, version, due_at";
/// The job of the old version may have found nothing due, which is final for its key.
const REVIVE: &str = "UPDATE subscriptions SET version = version + 1, active = true, declines = 0,
        due_at = CASE WHEN due_at > $4 THEN due_at ELSE $4 END
    WHERE (account, period, version) = ($1, $2, $3) AND NOT charging AND NOT active
    RETURNING id, period, version, due_at";
/// It keeps `due_at`. Only one period can be paid ahead, or its successor would exceed the longest delay.
const PAY_NOW: &str = "UPDATE subscriptions SET version = version + 1
    WHERE (account, period, version) = ($1, $2, $3) AND NOT charging AND active AND due_at <= $4
    RETURNING id, period, version, due_at";

/// It names the period and the version that the customer saw. Otherwise a second click on "pay now" could
/// pay for the next period.
#[derive(Deserialize)]
pub struct Change {
    period: i64,
    version: i64,
    action: Action,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "snake_case")]
enum Action {
    MoveTo(DateTime<Utc>),
    Revive,
    PayNow,
}

pub async fn show(
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
) -> Result<Json<Subscription>, Problem> {
    let find = sqlx::query_scalar("SELECT id FROM subscriptions WHERE account = $1").bind(account);
    let id: String = find.fetch_optional(app.store.pool()).await?.ok_or_else(no_subscription)?;
    Ok(Json(Subscription::load(&app.store, &id).await?))
}

pub async fn subscribe(
    op: Operation,
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
) -> Result<Reply, Problem> {
    let id = Uuid::new_v4().to_string();
    let now = Utc::now();
    let insert = sqlx::query_as(SUBSCRIBE).bind(&id).bind(account).bind(MONTHLY_CENTS).bind(now.timestamp());

    let mut tx = app.store.begin(op).await?;
    let Some(due) = insert.fetch_optional(&mut *tx).await? else {
        return Err(Problem::new(StatusCode::CONFLICT, "The account has a subscription"));
    };
    tx.emit(renewal_at(&due, now)?).await?;
    Ok(tx.complete(StoredResponse::json(201, &json!({ "id": id }))?).await?.into())
}

/// Pauses or ends the subscription. It works during a charge too, so a customer can leave in an outage.
pub async fn pause(
    op: Operation,
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
) -> Result<Reply, Problem> {
    let mut tx = app.store.begin(op).await?;
    if sqlx::query(PAUSE).bind(account).execute(&mut *tx).await?.rows_affected() == 0 {
        return Err(no_subscription());
    }
    Ok(tx.complete(StoredResponse::json(200, &json!({ "active": false }))?).await?.into())
}

/// The new version and its job are committed together. After any failure, the old job still counts.
pub async fn change(
    op: Operation,
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    Json(Change { period, version, action }): Json<Change>,
) -> Result<Reply, Problem> {
    let now = Utc::now();
    let (statement, time) = match action {
        Action::MoveTo(time) => (MOVE, time.max(now)),
        Action::Revive => (REVIVE, now),
        Action::PayNow => (PAY_NOW, a_month_after(now)),
    };
    let update = sqlx::query_as(statement).bind(account).bind(period).bind(version).bind(time.timestamp());

    let mut tx = app.store.begin(op).await?;
    let Some((id, period, version, due_at)) = update.fetch_optional(&mut *tx).await? else {
        return Err(Problem::new(StatusCode::CONFLICT, "The subscription does not allow this change now"));
    };
    let run_at = if action == Action::PayNow { now } else { decode_time(due_at)? };
    let Ok(renewal) = renewal_at(&(id, period, version), run_at) else {
        return Err(Problem::new(StatusCode::BAD_REQUEST, "The date is too far away"));
    };
    tx.emit(renewal).await?;
    let changed = json!({ "period": period, "version": version });
    Ok(tx.complete(StoredResponse::json(200, &changed)?).await?.into())
}

fn no_subscription() -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "The account has no subscription")
}
