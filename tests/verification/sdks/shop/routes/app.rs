//! The shop's tables, its routes and its server.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    middleware::from_fn,
    routing::{get, post},
};
use idem::prelude::*;
use tokio::net::TcpListener;

use super::{Store, at_most_once, orders, payment, refunds, repeatable};
use crate::{
    account::{Account, authenticate},
    provider::Provider,
};

const ITEMS: &str = "
    CREATE TABLE IF NOT EXISTS items (name text PRIMARY KEY, cents bigint NOT NULL);
    INSERT INTO items VALUES ('sofa', 90000), ('candle', 500) ON CONFLICT DO NOTHING";

#[derive(Clone)]
pub(super) struct App {
    pub(super) store: Store,
    pub(super) provider: Arc<dyn Provider>,
}

pub(super) async fn create_tables(store: &Store) -> Result<(), sqlx::Error> {
    for sql in [ITEMS, orders::TABLE, refunds::TABLE, repeatable::TABLE] {
        sqlx::raw_sql(sql).execute(store.pool()).await?;
    }
    Ok(())
}

pub(super) fn wire(engine: Engine, policy: Policy, app: App) -> (Router, Service<App>) {
    let mut service = Service::new(&engine, &app.store, app.clone());
    let idem = Idempotency::for_account::<Account>(engine).policy(policy);
    let router = Router::new()
        .route("/orders", post(orders::create))
        .route("/orders/{id}", get(orders::read))
        .merge(service.route("POST /orders/{id}/payment", idem.resumable(payment::pay)));
    // The other pages of the test run the same script, so each has a row to read and a `payment` below it.
    let router = router
        .route("/orders/{id}/refunds", post(refunds::create))
        .route("/refunds/{id}", get(refunds::read))
        .merge(service.route("POST /refunds/{id}/payment", idem.resumable(refunds::pay_out)))
        .route("/repeatable/{id}", get(orders::read))
        .route("/repeatable/{id}/payment", post(idem.repeatable(repeatable::pay)))
        .route("/at_most_once/{id}", get(orders::read))
        .route("/at_most_once/{id}/payment", post(idem.at_most_once(at_most_once::pay)));
    (router.layer(from_fn(authenticate)).with_state(app), service)
}

pub(crate) async fn serve(url: &str, provider: Arc<dyn Provider>, is_hurried: bool) -> Result<(), BoxError> {
    let store = Store::connect(url).await?;
    store.migrate().await?;
    create_tables(&store).await?;
    let policy = if is_hurried { Policy::default().lease(Duration::from_secs(3)) } else { Policy::default() };
    let (router, mut service) = wire(Engine::new(store.clone()), policy, App { store, provider });
    if is_hurried {
        service.worker(|worker| worker.every(Duration::from_secs(1)).grace(Duration::ZERO));
    }
    let _running = service.start();
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("{}", listener.local_addr()?);
    Ok(axum::serve(listener, router).await?)
}
