//! A charge whose response is lost: the client retries, the card is charged once, and the order is booked.
//!
//! A real service also registers a reconciliation for its call, as `reconciliation.rs` does.
//!
//! ```text
//! cargo run --example charge
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

use std::{collections::HashMap, io, sync::Arc, time::Duration};

use axum::{
    Extension, Json, Router,
    body::{Body, to_bytes},
    extract::State,
    http::Request,
};
use idem::{prelude::*, service::Service};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tower::ServiceExt as _;

/// The provider remembers a key for at least this long.
const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

/// Stands for the payment provider. It has the id of each charge by its key.
#[derive(Clone, Default)]
struct Provider(Arc<Mutex<HashMap<String, String>>>);

impl Provider {
    /// Charges once for each key. The response to the first call is lost.
    async fn charge(&self, item: &str, key: String) -> io::Result<String> {
        let mut charges = self.0.lock().await;
        if let Some(id) = charges.get(&key) {
            println!("  provider: I know this key, and return {id}");
            return Ok(id.clone());
        }
        let id = format!("ch_{}", charges.len() + 1);
        println!("  provider: charging {id} for {item}, but my response is lost");
        charges.insert(key, id);
        Err(io::ErrorKind::TimedOut.into())
    }
}

/// It holds only the account's stable id, since its whole value is the scope.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Account(String);

#[derive(Clone)]
struct App {
    store: SqliteStore,
    provider: Provider,
}

async fn buy(mut op: Operation, State(app): State<App>, Json(item): Json<String>) -> Result<Reply, Problem> {
    // `?` means "the card may have been charged". The next run repeats the call with the same key.
    let charge: String =
        op.effect("charge", KEYED, async |key| Ok(app.provider.charge(&item, key.hex()).await?)).await?;

    // The order and the response are committed together.
    let mut tx = app.store.begin(op).await?;
    sqlx::query("INSERT INTO orders VALUES ($1, $2)").bind(&item).bind(&charge).execute(&mut *tx).await?;
    Ok(tx.complete(StoredResponse::json(201, &charge)?).await?.into())
}

fn wire(engine: Engine, app: App) -> (Router, Service<App>) {
    let mut service = Service::new(&engine, &app.store, app.clone());
    let idem = Idempotency::for_account::<Account>(engine);
    let router = service.route("POST /charges", idem.resumable(buy));
    // This layer stands for your authentication.
    (router.layer(Extension(Account("acct_1".to_owned()))).with_state(app), service)
}

/// Sends a request as a client would, always with the same key. Returns the status.
async fn send(router: &Router, item: &str) -> Result<u16, BoxError> {
    println!("client: POST /charges for {item}");
    let request = Request::post("/charges")
        .header("idempotency-key", "order-42")
        .header("content-type", "application/json")
        .body(Body::from(serde_json::to_string(item)?))?;
    let response = router.clone().oneshot(request).await?;
    let status = response.status();
    let body = to_bytes(response.into_body(), usize::MAX).await?;
    println!("  {status}: {}", String::from_utf8_lossy(&body));
    Ok(status.as_u16())
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let folder = tempfile::tempdir()?;
    let store = SqliteStore::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await?;
    store.migrate().await?;
    store.check().await?;
    sqlx::query("CREATE TABLE orders (item text, charge text)").execute(store.pool()).await?;

    let app = App { store: store.clone(), provider: Provider::default() };
    let (router, service) = wire(Engine::new(store.clone()), app.clone());
    // Its worker would finish the request if the client did not retry.
    let running = service.start();

    assert_eq!(send(&router, "a book").await?, 503, "the outcome is unknown");
    assert_eq!(send(&router, "a book").await?, 201, "the retry resumes the operation");
    assert_eq!(send(&router, "a book").await?, 201, "the stored response is replayed");
    assert_eq!(send(&router, "a lamp").await?, 422, "the key belongs to another request");
    running.stop(Duration::from_secs(5)).await;

    let charges = app.provider.0.lock().await.len();
    let orders: i64 = sqlx::query_scalar("SELECT count(*) FROM orders").fetch_one(store.pool()).await?;
    println!("charges: {charges}, orders: {orders}");
    assert_eq!((charges, orders), (1, 1));
    Ok(())
}

#[test]
fn the_card_is_charged_once() -> Result<(), BoxError> {
    main()
}
