//! Two holds on a card: one for a ticket, which is captured at once, and one for a rental car, which is captured later.
//!
//! `README.md` in this folder gives the reasons for this code.
//!
//! ```text
//! cargo run --example holds
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]
#![expect(dead_code, reason = "this provider never declines or refuses")]

mod answer;
mod provider;
mod rental;
mod ticket;

use std::time::Duration;

use axum::{
    Extension, Json, Router,
    body::Body,
    extract::Path,
    extract::State,
    http::{Request, StatusCode},
};
use idem::prelude::*;
use serde::{Deserialize, Serialize};
use tower::ServiceExt as _;

use answer::approved;
use rental::{HOLDS, RELEASE, capture_hold, keep_hold, release_hold};
use ticket::{SHOWS, buy_a_ticket};

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Account(u64);

async fn buy(
    op: Operation,
    State(store): State<SqliteStore>,
    Path(show): Path<i64>,
) -> Result<Reply, Problem> {
    buy_a_ticket(op, store, show).await
}

async fn rent(mut op: Operation, State(store): State<SqliteStore>) -> Result<Reply, Problem> {
    let keyed = Effect::keyed(Duration::from_hours(6));
    let call = async |key: ProviderKey| approved(provider::authorize(&key.hex()).await?, &key);
    match op.effect("authorize", keyed, call).await? {
        Some(auth) => keep_hold(op, &store, &auth).await,
        None => Ok(op.complete((StatusCode::PAYMENT_REQUIRED, Json("The card was declined"))).await?),
    }
}

async fn give_back(
    op: Operation,
    State(store): State<SqliteStore>,
    Path(hold): Path<String>,
) -> Result<Reply, Problem> {
    capture_hold(op, store, hold).await
}

/// A real service also registers a reconciliation for each keyed call, as `examples/reconciliation.rs` does.
fn wire(engine: Engine, store: SqliteStore) -> (Router, Service<SqliteStore>) {
    let mut service = Service::new(&engine, &store, store.clone());
    service.job(RELEASE, release_hold);
    let idem = Idempotency::for_account::<Account>(engine);
    let router = Router::new()
        .merge(service.route("POST /shows/{show}/tickets", idem.resumable(buy)))
        .merge(service.route("POST /rentals", idem.resumable(rent)))
        .merge(service.route("POST /rentals/{hold}/return", idem.resumable(give_back)))
        .layer(Extension(Account(42))); // stands for your authentication
    (router.with_state(store), service)
}

async fn post(router: &Router, path: &str, key: &str, expected: u16) -> Result<(), BoxError> {
    let request = Request::post(path).header("idempotency-key", key).body(Body::empty())?;
    let status = router.clone().oneshot(request).await?.status();
    println!("POST {path} gets {status}");
    assert_eq!(status, expected);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let folder = tempfile::tempdir()?;
    let store = SqliteStore::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await?;
    store.migrate().await?;
    store.check().await?;
    for sql in [SHOWS, HOLDS, "INSERT INTO shows VALUES (7, 1)"] {
        sqlx::raw_sql(sql).execute(store.pool()).await?;
    }
    let (router, service) = wire(Engine::new(store.clone()), store.clone());
    let running = service.start();

    // The show has one free seat.
    post(&router, "/shows/7/tickets", "ticket-1", 201).await?;
    post(&router, "/shows/7/tickets", "ticket-2", 409).await?;

    // Two desks take the same car back, and only the first captures.
    post(&router, "/rentals", "rental-1", 201).await?;
    let hold: String = sqlx::query_scalar("SELECT id FROM holds").fetch_one(store.pool()).await?;
    let path = format!("/rentals/{hold}/return");
    post(&router, &path, "desk-1", 201).await?;
    post(&router, &path, "desk-2", 409).await?;

    running.stop(Duration::from_secs(5)).await;
    Ok(())
}

#[test]
fn it_runs() -> Result<(), BoxError> {
    main()
}
