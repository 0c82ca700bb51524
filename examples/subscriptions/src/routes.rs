//! What a customer can do. No route calls the provider or cancels a job.

use axum::{Extension, Json, body::Bytes, extract::State, http::StatusCode};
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
/// The new version outdates a revive that is still open. During a charge the version stays, so that the charge
/// is still booked, and the booking outdates the revive.
const PAUSE: &str = "UPDATE subscriptions
    SET active = false, version = CASE WHEN charging THEN version ELSE version + 1 END
    WHERE account = $1 AND revivals = coalesce($2, revivals) RETURNING period, version";
const FIND_ID: &str = "SELECT id FROM subscriptions WHERE account = $1";

const MOVE: &str = "UPDATE subscriptions SET version = version + 1, due_at = $4
    WHERE (account, period, version) = ($1, $2, $3) AND NOT charging AND active
    RETURNING id, period, version, due_at";
/// The job of the old version may have found nothing due, which is final for its key.
const REVIVE: &str = "UPDATE subscriptions SET version = version + 1, active = true, declines = 0,
        revivals = revivals + 1, due_at = CASE WHEN due_at > $4 THEN due_at ELSE $4 END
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

/// It names the revivals that the customer saw, so that the worker or a late retry cannot undo a newer revive.
/// A period or a version would also refuse the pause after a renewal.
#[derive(Deserialize)]
struct Pause {
    revivals: Option<i64>,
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
    let find = sqlx::query_scalar(FIND_ID).bind(account);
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
    Ok(tx.complete((StatusCode::CREATED, Json(json!({ "id": id })))).await?)
}

/// Pauses the subscription. It works during a charge too, so a customer can leave in an outage. Without a
/// body it is never refused, so use that to end a subscription.
pub async fn pause(
    op: Operation,
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    body: Bytes,
) -> Result<Reply, Problem> {
    let seen = if body.is_empty() { Ok(None) } else { serde_json::from_slice::<Option<Pause>>(&body) };
    let Ok(seen) = seen else {
        return Err(
            Problem::new(StatusCode::BAD_REQUEST, "The body has to name the revivals").leave_key_free()
        );
    };
    let update = sqlx::query_as::<_, (i64, i64)>(PAUSE).bind(&account).bind(seen.and_then(|it| it.revivals));

    let mut tx = app.store.begin(op).await?;
    let Some((period, version)) = update.fetch_optional(&mut *tx).await? else {
        sqlx::query(FIND_ID).bind(&account).fetch_optional(&mut *tx).await?.ok_or_else(no_subscription)?;
        return Err(Problem::new(StatusCode::CONFLICT, "The subscription was revived meanwhile"));
    };
    let paused = json!({ "active": false, "period": period, "version": version });
    Ok(tx.complete(Json(paused)).await?)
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
    Ok(tx.complete(Json(changed)).await?)
}

fn no_subscription() -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "The account has no subscription")
}
