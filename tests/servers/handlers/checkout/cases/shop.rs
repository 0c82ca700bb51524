//! A shop with one book, whose time passes, and whose background work runs, only when the test says so.

use std::{sync::Arc, time::Duration};

use axum::{Router, http::Request};
use idem::{Engine, testing::Harness as _};
use tower::ServiceExt as _;

use super::{
    Keys,
    app::{App, TABLES},
    keys,
    mock::{Mock, SECRET},
    routes::wire,
    store_of,
};

pub(super) const SESSION: &str = "cs_1";
pub(super) const HOUR: Duration = Duration::from_hours(1);
pub(super) const DAY: Duration = Duration::from_hours(25);

pub(super) const RESERVED: &str = "reserved, 0 in stock";
pub(super) const RELEASED: &str = "released, 1 in stock";
pub(super) const SHIPPED: &str = "paid and shipped, 0 in stock";

pub(super) async fn app_on(keys: &Keys, mock: &Arc<Mock>) -> App {
    let store = store_of(keys);
    for sql in [TABLES, "INSERT INTO stock VALUES ('a book', 500, 1)"] {
        sqlx::raw_sql(sql).execute(store.pool()).await.unwrap();
    }
    let (provider, warehouse) = (Arc::<Mock>::clone(mock), Arc::<Mock>::clone(mock));
    App { store, provider, warehouse, webhook_secret: SECRET.to_owned() }
}

pub(super) fn checkout(key: &str) -> Request<String> {
    let request = Request::post("/checkouts").header("idempotency-key", key);
    request.header("content-type", "application/json").body(r#""a book""#.to_owned()).unwrap()
}

pub(super) async fn send(router: &Router, request: Request<String>) -> u16 {
    router.clone().oneshot(request).await.unwrap().status().as_u16()
}

/// Returns the state of each order, and the stock.
pub(super) async fn books(app: &App) -> String {
    let read =
        "SELECT coalesce(state, 'no order') || CASE WHEN shipment IS NULL THEN '' ELSE ' and shipped' END
        || ', ' || units || ' in stock' FROM stock LEFT JOIN orders USING (item)";
    sqlx::query_scalar::<_, String>(read).fetch_all(app.store.pool()).await.unwrap().join("; ")
}

pub(super) async fn order(app: &App) -> String {
    sqlx::query_scalar("SELECT id FROM orders").fetch_one(app.store.pool()).await.unwrap()
}

pub(super) struct Shop {
    pub(super) app: App,
    pub(super) mock: Arc<Mock>,
    pub(super) router: Router,
    keys: Keys,
}

impl Shop {
    pub(super) async fn open() -> Self {
        let (keys, mock) = (keys().await, Arc::new(Mock::default()));
        let app = app_on(&keys, &mock).await;
        let (router, service) = wire(Engine::new(app.store.clone()), app.clone());
        _ = service.on_demand();
        Self { app, mock, router, keys }
    }

    /// The customer is on the provider's page.
    pub(super) async fn with_session() -> Self {
        let shop = Self::open().await;
        assert_eq!(send(&shop.router, checkout("cart-1")).await, 201);
        shop
    }

    pub(super) async fn deliver(&self, events: impl IntoIterator<Item = Request<String>>) {
        for event in events {
            assert_eq!(send(&self.router, event).await, 204);
        }
    }

    /// Lets time pass. A new process then finishes what is abandoned, and runs the jobs that are due. Returns
    /// how many of those have ended.
    pub(super) async fn wait(&self, time: Duration) -> u64 {
        self.keys.elapse(time).await;
        let (_, service) = wire(Engine::new(self.app.store.clone()), self.app.clone());
        let (_, worker, relay) = service.start_in_trial();
        worker.pass().await.unwrap();
        let relay = relay.unwrap().within(Duration::from_secs(30));
        let finished = relay.pass().await.unwrap().published;
        // A deadline may have queued the shipment.
        relay.pass().await.unwrap();
        finished
    }

    pub(super) async fn books(&self) -> String {
        let books = books(&self.app).await;
        assert_eq!(self.mock.0.lock().await.shipments.len(), books.matches("shipped").count());
        books
    }
}
