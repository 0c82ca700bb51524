//! The service of orders.py. It charges a card, asks a cloud for a machine, and refunds if that call is given up.

use std::{env, time::Duration};

use axum::{Extension, Json, extract::State, http::StatusCode};
use idem::prelude::*;
use serde::{Deserialize, Serialize};

const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

#[derive(Clone)]
struct App {
    store: SqliteStore,
    http: reqwest::Client,
    providers: String,
}

impl App {
    async fn post(&self, path: &str, order: &str, key: ProviderKey) -> Result<bool, Fault> {
        let request =
            self.http.post(format!("{}/{path}", self.providers)).header("idempotency-key", key.hex());
        match request.body(order.to_owned()).send().await?.status() {
            StatusCode::OK => Ok(true),
            StatusCode::TOO_MANY_REQUESTS => Err(Fault::not_done("429")),
            status => Err(Fault::unknown(status.to_string())),
        }
    }
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Account(u64);

#[derive(Deserialize)]
struct Order {
    order: String,
}

async fn rent(
    mut op: Operation,
    State(app): State<App>,
    Json(Order { order }): Json<Order>,
) -> Result<Reply, Problem> {
    let named = |name| EffectName::new(name).reference(&order);
    op.effect(named("charge"), KEYED, |key| app.post("charges", &order, key)).await?;
    // The cloud recognises the keys of only every second order.
    let effect = if order.ends_with(['0', '2', '4', '6', '8']) { KEYED } else { Effect::at_most_once() };
    let create = named("create").give_up_after(Duration::from_mins(5), &false);
    let (status, state) = if op.effect(create, effect, |key| app.post("machines", &order, key)).await? {
        (StatusCode::CREATED, "delivered")
    } else {
        op.effect(named("refund"), KEYED, |key| app.post("refunds", &order, key)).await?;
        (StatusCode::GONE, "refunded")
    };
    let mut tx = app.store.begin(op).await?;
    sqlx::query("INSERT INTO orders VALUES ($1, $2)").bind(&order).bind(state).execute(&mut *tx).await?;
    Ok(tx.complete((status, state)).await?)
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let store = SqliteStore::connect(&env::var("DATABASE_URL")?).await?;
    store.migrate().await?;
    sqlx::query("CREATE TABLE IF NOT EXISTS orders (id text, state text)").execute(store.pool()).await?;
    let http = reqwest::Client::builder().retry(reqwest::retry::never()).timeout(Duration::from_secs(10));
    let app = App { store: store.clone(), http: http.build()?, providers: env::var("PROVIDER_URL")? };

    let engine = Engine::new(store.clone());
    let mut service = Service::new(&engine, &store, app.clone());
    let router = service.route("POST /orders", Idempotency::for_account::<Account>(engine).resumable(rent));
    let router = router.layer(Extension(Account(42))).with_state(app);
    let server = axum::serve(tokio::net::TcpListener::bind(env::var("LISTEN")?).await?, router);
    Ok(service.start().serve(Duration::from_secs(20), |stop| server.with_graceful_shutdown(stop)).await?)
}
