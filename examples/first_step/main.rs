//! A shop that keeps its handler, and wraps it with `repeatable`. `docs/guides/first-step.md` explains it.
//!
//! It first runs the guide's four tests against its handler, and against a handler for each mistake.
//!
//! ```text
//! cargo run --example first_step
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

mod bank;
#[cfg(test)]
mod crash_tests;
mod is_it_safe;
mod mistakes;
mod shop;

use std::sync::Arc;

use axum::{Router, middleware::from_fn, routing::post};
use idem::prelude::*;
use tower::ServiceExt as _;

use bank::FakeBank;
use shop::{Shop, User, authenticate, pay};

async fn app(shop: Shop, keys_url: &str) -> Result<Router, BoxError> {
    let store = SqliteStore::connect(keys_url).await?; // such as `sqlite://keys.db`
    store.migrate().await?;
    store.check().await?; // fails if the database's settings could lose a commit
    let engine = Engine::new(store.clone());
    Service::new(&engine, &store, ()).start(); // lets keys expire

    let idem = Idempotency::new(engine, |request| Scope::new(request.extensions.get::<User>()?.id).ok());
    Ok(Router::new()
        .route("/payments", post(idem.repeatable(pay)))
        .route_layer(from_fn(authenticate))
        .with_state(shop))
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    is_it_safe::judge_all_handlers().await?;

    let folder = tempfile::tempdir()?;
    let bank = Arc::new(FakeBank::default());
    let shop = Shop::open(Arc::<FakeBank>::clone(&bank), shop::UNIQUE_INDEX).await?;
    let app = app(shop.clone(), &format!("sqlite://{}/keys.db", folder.path().display())).await?;

    println!("\nThe safe handler, wrapped. The bank loses its first reply.");
    bank.lose_next_reply().await;
    for (payment, expected) in [("deposit", 502), ("balance", 422), ("deposit", 201), ("deposit", 201)] {
        let mut request = shop::request(payment)?;
        request.headers_mut().insert("idempotency-key", "key-1".parse()?);
        let response = app.clone().oneshot(request).await?;
        let is_replay = response.headers().get("idempotent-replayed").is_some_and(|it| it == "true");
        println!("  the {payment} under key-1: {}, replayed: {is_replay}", response.status());
        assert_eq!(response.status(), expected);
    }
    let books = (bank.charges().await.len(), shop.bookings().await?);
    println!("charges: {}, bookings: {}", books.0, books.1);
    assert_eq!(books, (1, 1));
    Ok(())
}

#[test]
fn only_the_safe_handler_passes_and_its_retry_books_the_charge() -> Result<(), BoxError> {
    main()
}
