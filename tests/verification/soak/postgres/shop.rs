//! The service: the README's handler with a message and a job, an at-most-once route, a worker and a consumer.

use std::time::Duration;

use axum::{
    Json, Router,
    extract::{Request, State},
    http::StatusCode,
    middleware::map_request,
    routing::{get, post},
};
use idem::{
    BoxError, Effect, Engine, Idempotency, Operation, Policy, Problem, Reply, StoredResponse,
    engine::EffectName,
    outbox::{Message, Outgoing, Publisher},
    service::Service,
    worker::{Finding, OpenEffect},
};
use serde::{Deserialize, Serialize};
use sqlx::{AssertSqlSafe, Row as _};
use tower_http::{
    catch_panic::CatchPanicLayer, compression::CompressionLayer, decompression::RequestDecompressionLayer,
    limit::RequestBodyLimitLayer, timeout::TimeoutLayer, trace::TraceLayer,
};

use super::{
    Store,
    fee::{self, FEE},
};
use crate::{
    provider::{NO_KEY, Provider},
    stop,
};

const LEASE: Duration = Duration::from_secs(5);
const GRACE: Duration = Duration::from_secs(2);
/// Shorter than the lock of the second burst, so that the layer drops requests that have charged.
const TIMEOUT: Duration = Duration::from_secs(25);
const CHARGE: EffectName<String> = EffectName::new("charge");
const TRANSFER: EffectName<String> = EffectName::new("transfer");

#[derive(Clone)]
pub(super) struct Shop {
    pub(super) store: Store,
    pub(super) provider: Provider,
    pub(super) retention: Duration,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Account(String);

async fn authenticate(mut request: Request) -> Request {
    if let Ok(name) = request.headers().get("account").map_or(Ok("42"), |it| it.to_str()) {
        let account = Account(name.to_owned());
        request.extensions_mut().insert(account);
    }
    request
}

async fn charge(
    mut op: Operation,
    State(shop): State<Shop>,
    Json(item): Json<String>,
) -> Result<Reply, Problem> {
    let Shop { store, provider, retention } = shop;
    let call = async |key: idem::engine::ProviderKey| Ok(provider.charge(&item, &key.hex()).await?);
    let charge = op.effect(CHARGE, Effect::keyed(retention), call).await?;
    if item.ends_with("slow") {
        tokio::time::sleep_until(tokio::time::Instant::now() + GRACE).await;
    } else if item == "fatal" {
        std::process::abort();
    }
    if item.contains("-unbilled") {
        let mut tx = store.begin(op).await?;
        tx.emit(fee::message(&item)?).await?;
        op = tx.rollback().await;
    }
    let mut statements =
        vec![sqlx::query("INSERT INTO orders (item, charge) VALUES ($1, $2)").bind(&item).bind(&charge)];
    if item.ends_with("busy") {
        statements.push(sqlx::query("UPDATE account SET orders = orders + 1"));
    }
    let mut messages = vec![Message::json("order.placed", &item)?];
    if item.contains("-billed") {
        messages.push(fee::message(&item)?);
    }
    // Only the stored answer has this word, so the driver can look for it after the sweep.
    let response = StoredResponse::json(201, &format!("confidential {charge}"))?;
    if has_write_set(&item) {
        let mut writes = store.write_set(op);
        for statement in statements {
            writes = writes.execute(statement);
        }
        for message in messages {
            writes = writes.emit(message);
        }
        return Ok(writes.complete(response).await?.into());
    }
    let mut tx = store.begin(op).await?;
    for statement in statements {
        statement.execute(&mut *tx).await?;
    }
    if item.ends_with("priced") {
        sqlx::query("SELECT orders FROM account").fetch_all(store.pool()).await?;
    }
    for message in messages {
        tx.emit(message).await?;
    }
    Ok(tx.complete(response).await?.into())
}

/// Chooses about half of the items, among those that read nothing during their transaction.
pub(super) fn has_write_set(item: &str) -> bool {
    !item.ends_with("priced") && item.bytes().map(usize::from).sum::<usize>().is_multiple_of(2)
}

async fn pay_out(
    State(shop): State<Shop>,
    Json(item): Json<String>,
) -> Result<(StatusCode, Json<String>), Problem> {
    Ok((StatusCode::CREATED, Json(shop.provider.charge(&item, NO_KEY).await?)))
}

/// A payout as an at-most-once effect.
async fn transfer(
    mut op: Operation,
    State(shop): State<Shop>,
    Json(item): Json<String>,
) -> Result<(StatusCode, Json<String>), Problem> {
    let call = async |_| Ok(shop.provider.charge(&item, NO_KEY).await?);
    Ok((StatusCode::CREATED, Json(op.effect(TRANSFER, Effect::at_most_once(), call).await?)))
}

async fn consume(
    State(Shop { store, .. }): State<Shop>,
    Json((event, item)): Json<(String, String)>,
) -> Result<StatusCode, Problem> {
    let mut tx = store.pool().begin().await?;
    if store.inbox().once(&mut tx, "shipping", event.as_str()).await? {
        sqlx::query("INSERT INTO parcels (item) VALUES ($1)").bind(&item).execute(&mut *tx).await?;
    }
    store.commit(tx).await?;
    Ok(StatusCode::CREATED)
}

/// Runs the application's own statements, and returns their first column. With `begin`, they are in a
/// transaction that stays open for `millis`.
#[expect(clippy::disallowed_methods, reason = "a slow transaction of the application")]
async fn sql(
    State(Shop { store, .. }): State<Shop>,
    Json((begin, sql, millis)): Json<(Option<String>, String, u64)>,
) -> Result<Json<Vec<String>>, (StatusCode, String)> {
    let work = async {
        let sql = sqlx::raw_sql(AssertSqlSafe(sql));
        let Some(begin) = begin else { return sql.fetch_all(store.pool()).await };
        let mut tx = store.pool().begin_with(AssertSqlSafe(begin)).await?;
        let rows = sql.fetch_all(&mut *tx).await?;
        tokio::time::sleep(Duration::from_millis(millis)).await;
        tx.commit().await.map(|()| rows)
    };
    let texts = work.await.and_then(|rows| rows.iter().map(|row| row.try_get_unchecked(0)).collect());
    texts.map(Json).map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}

#[derive(Debug)]
struct Broker;

#[async_trait::async_trait]
impl Publisher for Broker {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        println!("{} {}", message.id(), serde_json::from_slice::<String>(message.payload())?);
        Ok(())
    }
}

fn has_short_times() -> bool {
    std::env::var_os("SOAK_DEFAULT_TIMES").is_none()
}

/// With the default times, routes and jobs keep their default retention too.
pub(super) fn policy(retention: Duration) -> Policy {
    if !has_short_times() {
        return Policy::default();
    }
    Policy::default().lease(LEASE).retention(retention).call_within(LEASE).provider_max_delay(GRACE)
}

/// Each key is the name of its item.
fn service(engine: &Engine, shop: &Shop) -> Service<Shop> {
    let Shop { ref store, provider, retention } = *shop;
    let find = async |open: OpenEffect, Shop { provider, .. }: Shop| {
        Ok(provider.find(open.case.id.key().as_str()).await?.map_or(Finding::DidNotHappen, Finding::Happened))
    };
    let mut service = Service::new(engine, store, shop.clone());
    service.job(fee::JOB, fee::charge);
    service.publisher(Broker);
    service.reconcile(CHARGE, find);
    service.reconcile(FEE, find);
    service.reconcile(TRANSFER, find);
    service.relay(|relay| relay.every(Duration::from_millis(200)).lease(LEASE).keep(GRACE));
    service.worker(|worker| worker.keep_answers(retention).keep_decisions(retention));
    service.worker(|worker| {
        worker.reconcile_handler("payouts", async move |record| {
            Ok(match provider.find(record.id.key().as_str()).await? {
                Some(charge) => Finding::Happened(StoredResponse::json(201, &charge)?),
                None => Finding::DidNotHappen,
            })
        })
    });
    if has_short_times() {
        service.worker(|worker| worker.every(Duration::from_secs(1)).grace(GRACE));
    }
    service
}

pub(crate) async fn serve(url: &str, provider: Provider, retention: Duration) -> Result<(), BoxError> {
    let terminated = stop::terminated()?;
    let store = super::connect(url).await?;
    store.migrate().await?;
    store.check().await?;
    let policy = policy(retention + GRACE);
    policy.check()?;
    let engine = Engine::new(store.clone());
    let idem = Idempotency::for_account::<Account>(engine.clone()).policy(policy);
    let shop = Shop { store, provider, retention };
    let mut service = service(&engine, &shop);
    let payouts = service.route("POST /payouts", idem.clone().completable("payouts").at_most_once(pay_out));
    let transfers = service.route("POST /transfers", idem.resumable(transfer));
    let charges = if std::env::var_os("SOAK_ROLLED_BACK").is_some() {
        // The plain handler charges on each call, so the ledger shows if a worker has reached it.
        Router::new().route("/charges", post(pay_out))
    } else {
        service.route("POST /charges", idem.resumable(charge))
    };
    let app = charges
        .merge(payouts)
        .merge(transfers)
        .route("/keys", get(idem.status()).delete(idem.cancel()))
        .layer(map_request(authenticate))
        .layer(RequestBodyLimitLayer::new(4096))
        .layer(RequestDecompressionLayer::new())
        .layer(TimeoutLayer::with_status_code(StatusCode::REQUEST_TIMEOUT, TIMEOUT))
        .layer(CatchPanicLayer::new())
        .layer(CompressionLayer::new())
        .layer(TraceLayer::new_for_http().on_failure(()))
        .route("/consume", post(consume))
        .route("/hold", post(fee::hold))
        .route("/sql", post(sql))
        .with_state(shop);
    let listener = crate::listen().await?;
    let running = service.start();
    Ok(stop::run(axum::serve(listener, app).with_graceful_shutdown(terminated).into_future(), running)
        .await?)
}
