//! axum and sqlx 0.9 with Stripe: payments, refunds, the webhook and the worker.
//!
//! A status has a table of its own, so that a webhook can store it before the payment has its row. Each
//! status that a payment or a refund of ours takes on is emitted once, such as `payment.succeeded`.

use std::{env, time::SystemTime};

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::{Path, State},
    http::{HeaderMap, StatusCode},
    response::IntoResponse,
    routing::{get, post},
};
use idem::{
    BoxError, Idempotency, Operation, PostgresStore, Problem, Reply, outbox::Message, service::Service,
};
use serde::Deserialize;
use serde_json::json;
use sqlx09::{self as sqlx, PgConnection};
use stacks::{
    stripe::{Object, Outcome, Payment, Stripe},
    stripe_webhook::{Changed, Webhook},
};
use tokio::net::TcpListener;

use crate::shop::{ACCOUNT, Account, Shop};

const TABLES: &str = "
CREATE TABLE IF NOT EXISTS statuses (id text PRIMARY KEY, status text, version bigint, is_booked boolean,
    charged_at timestamptz);
CREATE TABLE IF NOT EXISTS payments (id text PRIMARY KEY, account text, order_id text, cents bigint);
CREATE TABLE IF NOT EXISTS refunds (id text PRIMARY KEY, payment text, cents bigint)";

#[derive(Clone)]
struct App {
    store: PostgresStore,
    stripe: Stripe,
    webhook: Webhook,
}

#[derive(Deserialize)]
struct Order {
    order: String,
    cents: i64,
    method: String,
    method_type: String,
}

async fn pay(mut op: Operation, State(app): State<App>, Json(order): Json<Order>) -> Result<Reply, Problem> {
    // Postgres would refuse the row, after the payment.
    if order.order.contains('\0') {
        return Err(Problem::new(StatusCode::BAD_REQUEST, "The order contains NUL").leave_key_free());
    }
    let payment = Payment {
        amount: order.cents,
        currency: "eur",
        payment_method: &order.method,
        method_type: &order.method_type,
        customer: None,
        order: &order.order,
    };
    let intent = match app.stripe.pay(&mut op, &payment).await? {
        Outcome::Exists(intent) => intent,
        Outcome::Refused { code } => return refuse(op, code).await,
    };
    let mut tx = app.store.begin(op).await?;
    let insert = sqlx::query("INSERT INTO payments VALUES ($1, $2, $3, $4)").bind(&intent.id);
    insert.bind(ACCOUNT.0.to_string()).bind(&order.order).bind(order.cents).execute(&mut *tx).await?;
    let status = book(&mut tx, &intent).await?;
    tx.emit(message("payment", &intent.id, &status)?).await?;
    Ok(tx.complete(response(&intent.id, &status)).await?)
}

async fn refund(
    mut op: Operation,
    State(app): State<App>,
    Path(payment): Path<String>,
    Json(cents): Json<i64>,
) -> Result<Reply, Problem> {
    // Stripe itself refuses to refund more than is left.
    status_of_own(&app, &payment).await?;
    let refund = match app.stripe.refund(&mut op, &payment, cents).await? {
        Outcome::Exists(refund) => refund,
        Outcome::Refused { code } => return refuse(op, code).await,
    };
    let mut tx = app.store.begin(op).await?;
    let insert = sqlx::query("INSERT INTO refunds VALUES ($1, $2, $3)");
    insert.bind(&refund.id).bind(&payment).bind(cents).execute(&mut *tx).await?;
    let status = book(&mut tx, &refund).await?;
    tx.emit(message("refund", &refund.id, &status)?).await?;
    Ok(tx.complete(response(&refund.id, &status)).await?)
}

/// The present status. The client secret is only here, so that no stored response has it.
async fn show(State(app): State<App>, Path(id): Path<String>) -> Result<impl IntoResponse, Problem> {
    let status = status_of_own(&app, &id).await?;
    let secret = match status.as_str() {
        "requires_action" => Some(app.stripe.client_secret(&id).await.map_err(unavailable)?),
        _ => None,
    };
    Ok(([("cache-control", "no-store")], Json(json!({ "status": status, "client_secret": secret }))))
}

async fn webhook(State(app): State<App>, headers: HeaderMap, body: Bytes) -> Result<StatusCode, Problem> {
    let signature = headers.get("stripe-signature").and_then(|it| it.to_str().ok()).unwrap_or_default();
    #[expect(clippy::disallowed_methods, reason = "Stripe signs the time of day")]
    match app.webhook.read(signature, &body, SystemTime::now()) {
        Ok(Changed::Payment(id)) => refresh(&app, "payment", &id, || app.stripe.fetch_payment(&id)).await?,
        Ok(Changed::Refund(id)) => refresh(&app, "refund", &id, || app.stripe.fetch_refund(&id)).await?,
        Ok(Changed::Charged { payment, at }) => {
            // The event may come before the booking, so this makes sure that the row exists.
            refresh(&app, "payment", &payment, || app.stripe.fetch_payment(&payment)).await?;
            let update = sqlx::query("UPDATE statuses SET charged_at = to_timestamp($2) WHERE id = $1");
            update.bind(&payment).bind(at).execute(app.store.pool()).await?;
        }
        Ok(Changed::Other) => {}
        Err(rejected) => {
            tracing::warn!(?rejected, "a webhook was rejected");
            return Ok(StatusCode::BAD_REQUEST);
        }
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Stores the status that Stripe has now. The version keeps a slow fetch from overwriting a newer one,
/// without a lock during the fetch.
async fn refresh<F>(app: &App, kind: &str, id: &str, fetch: impl Fn() -> F) -> Result<(), Problem>
where
    F: Future<Output = Result<Object, BoxError>>,
{
    const WRITE: &str = "INSERT INTO statuses VALUES ($1, $2, 1, false) ON CONFLICT (id)
        DO UPDATE SET status = $2, version = $3 + 1 WHERE statuses.version = $3 RETURNING is_booked";
    for _ in 0..3 {
        let read = sqlx::query_as("SELECT status, version FROM statuses WHERE id = $1").bind(id);
        let (old, version): (String, i64) = read.fetch_optional(app.store.pool()).await?.unwrap_or_default();
        let new = fetch().await.map_err(unavailable)?.status.as_str();
        let mut tx = app.store.pool().begin().await?;
        let write = sqlx::query_scalar(WRITE).bind(id).bind(new).bind(version);
        let Some(is_booked): Option<bool> = write.fetch_optional(&mut *tx).await? else { continue };
        if is_booked && new != old {
            app.store.outbox().add(&mut tx, message(kind, id, new)?).await?;
        }
        return Ok(app.store.commit(tx).await?);
    }
    Err(unavailable("the status keeps changing".into()))
}

/// Returns the status to book. That of a webhook wins, because the effect's result may be an old replay.
async fn book(tx: &mut PgConnection, object: &Object) -> sqlx::Result<String> {
    const BOOK: &str = "INSERT INTO statuses VALUES ($1, $2, 1, true) ON CONFLICT (id)
        DO UPDATE SET is_booked = true, version = statuses.version + 1 RETURNING status";
    sqlx::query_scalar(BOOK).bind(&object.id).bind(object.status.as_str()).fetch_one(tx).await
}

async fn status_of_own(app: &App, payment: &str) -> Result<String, Problem> {
    const READ: &str = "SELECT status FROM payments JOIN statuses USING (id) WHERE id = $1 AND account = $2";
    let missing = || Problem::new(StatusCode::NOT_FOUND, "There is no such payment").leave_key_free();
    if payment.contains('\0') {
        return Err(missing());
    }
    let read = sqlx::query_scalar(READ).bind(payment).bind(ACCOUNT.0.to_string());
    read.fetch_optional(app.store.pool()).await?.ok_or_else(missing)
}

fn message(kind: &str, id: &str, status: &str) -> Result<Message, Problem> {
    Ok(Message::json(format!("{kind}.{status}"), &id)?.ordered_by(id)?)
}

fn response(id: &str, status: &str) -> (StatusCode, Json<serde_json::Value>) {
    let code = match status {
        "succeeded" => StatusCode::CREATED,
        "pending" | "requires_action" => StatusCode::ACCEPTED,
        _ => StatusCode::PAYMENT_REQUIRED,
    };
    (code, Json(json!({ "id": id, "status": status })))
}

async fn refuse(op: Operation, code: Option<String>) -> Result<Reply, Problem> {
    Ok(op.complete((StatusCode::UNPROCESSABLE_ENTITY, Json(json!({ "refused": code })))).await?)
}

fn unavailable(error: BoxError) -> Problem {
    tracing::warn!(%error, "an object could not be read from Stripe");
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "Try again later")
}

pub async fn serve(shop: Shop, listener: TcpListener) -> Result<(), BoxError> {
    let secret = |name| env::var(name).map_err(|_| format!("set {name}"));
    let url = shop.provider.ok_or("give Stripe's URL as the provider")?;
    let app = App {
        store: shop.store.clone(),
        stripe: Stripe::new(&url, &secret("STRIPE_SECRET_KEY")?)?,
        webhook: Webhook::new(&secret("STRIPE_WEBHOOK_SECRET")?)?,
    };
    sqlx::raw_sql(TABLES).execute(app.store.pool()).await?;

    let mut service = Service::new(&shop.engine, &shop.store, app.clone());
    service.worker(|worker| app.stripe.reconcile(worker));
    let idem = Idempotency::for_account::<Account>(shop.engine);
    let api = Router::new()
        .merge(service.route("POST /payments", idem.resumable(pay)))
        .merge(service.route("POST /payments/{id}/refunds", idem.resumable(refund)))
        .route("/payments/{id}", get(show))
        .layer(Extension(ACCOUNT)) // stands for your authentication; the webhook has its signature instead
        .with_state(app.clone());
    // Another program publishes the events.
    service.without_relay().start();
    Ok(axum::serve(listener, api.route("/webhook", post(webhook).with_state(app))).await?)
}
