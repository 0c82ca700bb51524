//! Postgres as the record of truth, with Redis in front of it as a negative cache.
//!
//! One server runs a slow charge, while an impatient client keeps sending it to a second server. Redis tells most
//! of those duplicates to wait, so they do not reach Postgres. Stop Redis, and the card is still charged once.
//!
//! It creates idem's tables and the table `example_orders`. A real service also registers a reconciliation for its
//! call, as `reconciliation.rs` does.
//!
//! ```text
//! DATABASE_URL=postgres://localhost/trial REDIS_URL=redis://localhost \
//!     cargo run --example postgres_redis --features postgres,redis-cache
//! ```

#![allow(clippy::print_stdout, reason = "it shows what happens")]

use std::{collections::HashSet, env, sync::Arc, time::Duration};

use axum::{
    Extension, Json, Router,
    extract::State,
    http::{Request, StatusCode},
};
use idem::{
    prelude::*,
    redis_cache::{Hints, NegativeCache},
    service::{Running, Service},
};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, Notify};
use tower::ServiceExt as _;
use uuid::Uuid;

/// The provider remembers a key for at least this long.
const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

/// Stands for the payment provider. It has the key of each charge.
#[derive(Default)]
struct Provider {
    charges: Mutex<HashSet<String>>,
    is_called: Notify,
}

impl Provider {
    #[expect(clippy::disallowed_methods, reason = "the provider is slow")]
    async fn charge(&self, key: String) -> String {
        self.charges.lock().await.insert(key.clone());
        self.is_called.notify_one();
        tokio::time::sleep(Duration::from_secs(1)).await;
        format!("ch_{key}")
    }
}

/// It holds only the account's stable id, since its whole value is the scope.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Account(String);

#[derive(Clone)]
struct App {
    store: PostgresStore,
    provider: Arc<Provider>,
}

async fn buy(mut op: Operation, State(app): State<App>, Json(order): Json<String>) -> Result<Reply, Problem> {
    let charge = op.effect("charge", KEYED, async |key| Ok(app.provider.charge(key.hex()).await)).await?;

    let mut tx = app.store.begin(op).await?;
    sqlx::query("INSERT INTO example_orders VALUES ($1, $2)")
        .bind(&order)
        .bind(&charge)
        .execute(&mut *tx)
        .await?;
    Ok(tx.complete((StatusCode::CREATED, Json(charge))).await?)
}

/// Stands for the `main` of one server process.
async fn start(app: App, redis_url: &str) -> Result<(Router, Running), BoxError> {
    let hints = Hints::open(redis_url)?;
    if let Err(error) = hints.connect().await {
        println!("server: starting without Redis: {error}");
    }
    // Only the engine gets the cache. The service and your handlers use the store itself.
    let engine = Engine::new(NegativeCache::new(app.store.clone(), hints));
    let mut service = Service::new(&engine, &app.store, app.clone());

    // A duplicate gets 409 at once here. By default it first waits up to 10 seconds for the response.
    let idem = Idempotency::for_account::<Account>(engine).wait(Duration::ZERO);
    let router = service.route("POST /charges", idem.resumable(buy));
    // This layer stands for your authentication.
    let router = router.layer(Extension(Account("acct_1".to_owned())));
    Ok((router.with_state(app), service.start()))
}

/// Sends the order until it gets a response other than 409. Returns that status, and the number of requests.
async fn send(server: &Router, order: &str) -> Result<(u16, u32), BoxError> {
    let mut pause = tokio::time::interval(Duration::from_millis(10));
    let mut requests = 0;
    loop {
        pause.tick().await;
        requests += 1;
        let request = Request::post("/charges")
            .header("idempotency-key", order)
            .header("content-type", "application/json")
            .body(serde_json::to_string(order)?)?;
        let status = server.clone().oneshot(request).await?.status().as_u16();
        if status != 409 {
            return Ok((status, requests));
        }
    }
}

pub(crate) async fn run(database_url: &str, redis_url: &str) -> Result<(), BoxError> {
    let store = PostgresStore::connect(database_url).await?;
    store.migrate().await?;
    store.check().await?;
    sqlx::query("CREATE TABLE IF NOT EXISTS example_orders (id text, charge text)")
        .execute(store.pool())
        .await?;

    let app = App { store: store.clone(), provider: Arc::default() };
    let (first, first_running) = start(app.clone(), redis_url).await?;
    let (second, second_running) = start(app.clone(), redis_url).await?;

    let order = Uuid::new_v4().to_string();
    let duplicates = async {
        app.provider.is_called.notified().await;
        send(&second, &order).await
    };
    let original = async {
        let sent = send(&first, &order).await;
        app.provider.is_called.notify_one(); // in case the request has failed before its call
        sent
    };
    let ((status, _), (replayed, requests)) = tokio::try_join!(original, duplicates)?;
    println!("first server: {status}");
    println!("second server: {} times 409, then {replayed}", requests - 1);
    first_running.stop(Duration::from_secs(5)).await;
    second_running.stop(Duration::from_secs(5)).await;

    let charges = app.provider.charges.lock().await.len();
    let count = sqlx::query_scalar("SELECT count(*) FROM example_orders WHERE id = $1").bind(&order);
    let orders: i64 = count.fetch_one(store.pool()).await?;
    println!("charges: {charges}, orders: {orders}");
    assert_eq!((status, replayed, charges, orders), (201, 201, 1, 1));
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let url = |name| env::var(name).map_err(|_| format!("set {name} to the URL of a server"));
    run(&url("DATABASE_URL")?, &url("REDIS_URL")?).await
}
