//! A crash test: it fails a request at every point of its handler, retries it, and checks the books each
//! time.
//!
//! To see it catch a mistake, let the `INSERT` below write through `app.store.pool()` before `begin`.
//!
//! A real service also registers a reconciliation for its call, as `reconciliation.rs` does.
//!
//! ```text
//! cargo run --example crash_test
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

use std::time::Duration;

use axum::{
    Extension, Json, Router,
    extract::State,
    http::{Request, StatusCode},
};
use idem::{
    prelude::*,
    service::Service,
    testing::{Harness as _, Provider, SqliteHarness, Trial, crash_test},
};
use serde::{Deserialize, Serialize};

/// The provider remembers a key for at least this long.
const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

/// It holds only the account's stable id, since its whole value is the scope.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Account(String);

#[derive(Clone)]
struct App {
    store: SqliteStore,
    /// The test's fake. A real service has its provider's client here, behind a trait or a URL.
    bank: Provider,
}

async fn buy(mut op: Operation, State(app): State<App>, Json(item): Json<String>) -> Result<Reply, Problem> {
    let charge: String =
        op.effect("charge", KEYED, async |key| Ok(app.bank.call(key.hex(), &item).await?)).await?;

    let mut tx = app.store.begin(op).await?;
    sqlx::query("INSERT INTO orders VALUES ($1, $2)").bind(&item).bind(&charge).execute(&mut *tx).await?;
    Ok(tx.complete((StatusCode::CREATED, Json(charge))).await?)
}

/// A server's `main` calls this function too, with its own engine and provider. It also installs a log and
/// checks its store, as the README's server does.
fn wire(engine: Engine, app: App) -> (Router, Service<App>) {
    let mut service = Service::new(&engine, &app.store, app.clone());
    let idem = Idempotency::for_account::<Account>(engine);
    let router = service.route("POST /charges", idem.resumable(buy));
    // This layer stands for your authentication.
    (router.layer(Extension(Account("acct_1".to_owned()))).with_state(app), service)
}

/// One trial. Each begins with an empty database, and all but the first have one fault.
async fn buy_a_book(trial: &Trial<SqliteHarness>) -> Result<(), BoxError> {
    let store = trial.harness().sqlite();
    let bank = trial.provider("bank");
    sqlx::query("CREATE TABLE orders (item text, charge text)").execute(store.pool()).await?;
    let (router, service) = wire(trial.engine(), App { store: store.clone(), bank: bank.clone() });
    trial.start(service);

    let request = Request::post("/charges")
        .header("idempotency-key", "order-42")
        .header("content-type", "application/json")
        .body(r#""a book""#.to_owned())?;
    assert_eq!(trial.send(&router, &request).await.status(), 201);

    let orders: i64 = sqlx::query_scalar("SELECT count(*) FROM orders").fetch_one(store.pool()).await?;
    assert_eq!(bank.ledger(), ["a book"]);
    assert_eq!(orders, 1);
    Ok(())
}

#[tokio::main]
async fn main() {
    let faults = crash_test(SqliteHarness::start().await, buy_a_book).await;
    println!("one charge and one order after each of {faults} faults");
    assert!(faults > 0);
}

#[test]
fn the_handler_survives_every_fault() {
    main();
}
