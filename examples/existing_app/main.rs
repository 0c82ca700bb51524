//! A shop that was written without idem, and has adopted it. `docs/guides/existing.md` explains each step.
//!
//! Its repository begins and commits its own transactions, in a database that idem does not know. So idem treats
//! the repository like a provider that recognises keys (`docs/guides/data-layer.md`). Its users are authenticated
//! by an extractor, it has an old table of idempotency keys, and some of its clients send no key
//! (`docs/guides/old-clients.md`). The README in this folder explains the code for those two.
//!
//! A real service also registers a reconciliation for each call of the bank, as `examples/reconciliation.rs` does.
//! `tests/servers/handlers/existing` tests these files, also on Postgres.
//!
//! ```text
//! cargo run --example existing_app
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

mod app;
mod auth;
mod handlers;
mod old_handlers;
mod old_keys;
mod repository;
mod routes;
mod sqlite_repository;

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use axum::extract::Request;
use idem::prelude::*;
use sqlx::SqlitePool;

use app::{App, Bank};
use old_handlers::settle_old_holds;
use routes::wire;
use sqlite_repository::{SqliteRepository, TABLES};

/// With keys in Postgres, this is `PostgresStore`.
type Store = SqliteStore;

/// Has the id of each charge and refund by its key, and loses the response to the first call with a key.
#[derive(Default)]
struct FakeBank(tokio::sync::Mutex<std::collections::HashMap<String, String>>);

#[async_trait]
impl Bank for FakeBank {
    async fn charge(&self, key: String, cents: i64) -> Result<Option<String>, BoxError> {
        let mut payments = self.0.lock().await;
        if let Some(id) = payments.get(&key) {
            println!("  bank: I know this key, and return {id}");
            return Ok(Some(id.clone()));
        }
        let id = format!("py_{}", payments.len() + 1);
        println!("  bank: booking {cents} cents as {id}, but my response is lost");
        payments.insert(key, id);
        Err("timed out".into())
    }

    async fn refund(&self, key: String, _charge: &str, cents: u32) -> Result<Option<String>, BoxError> {
        self.charge(key, -i64::from(cents)).await
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let folder = tempfile::tempdir()?;
    let pool = SqlitePool::connect(&format!("sqlite://{}/shop.db?mode=rwc", folder.path().display())).await?;
    sqlx::raw_sql(TABLES).execute(&pool).await?;
    let rows = "INSERT INTO stock VALUES ('a book', 500, 1); INSERT INTO carts VALUES (42, 'a book');
        INSERT INTO invoices (id, account, cents) VALUES ('i1', 42, 900)";
    sqlx::raw_sql(rows).execute(&pool).await?;

    // The keys have a file of their own.
    let store = SqliteStore::connect(&format!("sqlite://{}/keys.db", folder.path().display())).await?;
    store.migrate().await?;
    store.check().await?;

    let bank = Arc::new(FakeBank::default());
    #[expect(clippy::disallowed_methods, reason = "the deadline is the shop's own")]
    let app = App {
        store: store.clone(),
        repository: Arc::new(SqliteRepository(pool.clone())),
        bank: Arc::<FakeBank>::clone(&bank),
        now: Arc::new(SystemTime::now),
    };
    let (router, service) = wire(Engine::new(store), app.clone());
    let running = service.start();

    // The retry finds the cart empty and the book sold out, and still gets its order.
    for expected in [503, 201, 201] {
        let request = Request::post("/orders").header("authorization", "customer 42");
        let request = request.header("idempotency-key", "order-42").body(String::new())?;
        let status = tower::ServiceExt::oneshot(router.clone(), request).await?.status();
        println!("client: POST /orders gets {status}");
        assert_eq!(status, expected);
    }
    let charges = bank.0.lock().await.len();
    let orders: i64 = sqlx::query_scalar("SELECT count(*) FROM orders").fetch_one(&pool).await?;
    println!("charges: {charges}, orders: {orders}");
    assert_eq!((charges, orders), (1, 1));

    // An old client loses its response. A new client cannot pay its invoice again, and its own retry books it.
    for (key, expected) in [(None, 502), (Some("payment-1"), 422), (None, 201)] {
        let mut request = Request::post("/invoices/i1/payment").header("authorization", "customer 42");
        if let Some(key) = key {
            request = request.header("idempotency-key", key);
        }
        let status = tower::ServiceExt::oneshot(router.clone(), request.body(String::new())?).await?.status();
        println!("client with the key {key:?}: POST /invoices/i1/payment gets {status}");
        assert_eq!(status, expected);
    }
    settle_old_holds(&app, async |_, key| Ok(bank.0.lock().await.get(&key).cloned())).await?;
    assert_eq!(bank.0.lock().await.len(), 2);
    running.stop(Duration::from_secs(5)).await;
    Ok(())
}

#[test]
fn the_card_is_charged_once_and_the_order_is_booked() -> Result<(), BoxError> {
    main()
}
