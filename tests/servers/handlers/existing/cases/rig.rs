//! A shop with one book in stock, which is in the cart of customer 42.

use std::{path::Path, sync::Arc, time::Duration};

use axum::{Router, body::to_bytes, http::Request};
use idem::{Engine, testing::Harness as _};
use sqlx::AssertSqlSafe;
use tempfile::TempDir;
use tokio::sync::Barrier;
use tower::ServiceExt as _;

use super::{
    App, Keys, Pool, Store, TABLES, keys,
    mishaps::{FailingRepository, FileBank, Mishap, Plan},
    repository_at, store_of, urls, wire,
};

pub(crate) const DAY: Duration = Duration::from_hours(24);
/// More than a lease and the worker's grace.
const PAST_LEASE: Duration = Duration::from_mins(5);

pub(crate) const FILL_CART: &str = "INSERT INTO carts VALUES (42, 'a book')";

pub(crate) struct Tables {
    pub(crate) pool: Pool,
    pub(crate) url: String,
    pub(crate) keys_url: String,
    pub(crate) folder: TempDir,
}

impl Tables {
    pub(crate) async fn create(keys: &Keys) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (keys_url, url) = urls(keys, folder.path()).await;
        let tables = Self { pool: Pool::connect(&url).await.unwrap(), url, keys_url, folder };
        tables.run(&format!("{TABLES}; INSERT INTO stock VALUES ('a book', 500, 1); {FILL_CART}")).await;
        tables
    }

    pub(crate) async fn run(&self, sql: &str) {
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(&self.pool).await.unwrap();
    }

    pub(crate) async fn number(&self, sql: &'static str) -> i64 {
        sqlx::query_scalar(sql).fetch_one(&self.pool).await.unwrap()
    }

    pub(crate) async fn orders(&self) -> i64 {
        self.number("SELECT count(*) FROM orders").await
    }

    pub(crate) async fn units(&self) -> i64 {
        self.number("SELECT units FROM stock").await
    }

    /// Returns the booked refunds, and the cents that are still refundable.
    pub(crate) async fn refunds(&self) -> (i64, i64) {
        (
            self.number("SELECT count(*) FROM refunds").await,
            self.number("SELECT refundable FROM orders").await,
        )
    }

    pub(crate) async fn add_order(&self) {
        self.run("INSERT INTO orders VALUES ('o1', 42, 'a book', 'ch_1', 500)").await;
    }

    pub(crate) async fn add_invoice(&self) {
        self.run("INSERT INTO invoices (id, account, cents) VALUES ('i1', 42, 900)").await;
    }

    /// Returns the holder of the only invoice, and the number of its payments.
    pub(crate) async fn invoice(&self) -> String {
        let holder = sqlx::query_scalar("SELECT coalesce(holder, 'free') FROM invoices");
        let holder: String = holder.fetch_one(&self.pool).await.unwrap();
        format!("{holder}, {} booked", self.number("SELECT count(*) FROM payments").await)
    }

    /// Returns the id of the only order, as a response has it.
    pub(crate) async fn order_json(&self) -> String {
        let id: String = sqlx::query_scalar("SELECT id FROM orders").fetch_one(&self.pool).await.unwrap();
        serde_json::to_string(&id).unwrap()
    }
}

pub(crate) async fn failing_app(store: Store, tables_url: &str, folder: &Path) -> (App, Arc<FileBank>) {
    let plan = Arc::new(Plan::default());
    let bank = Arc::new(FileBank { ledger: folder.join("ledger"), plan: Arc::clone(&plan) });
    let repository = Arc::new(FailingRepository(repository_at(tables_url).await, Arc::clone(&plan)));
    (App { store, repository, bank: Arc::<FileBank>::clone(&bank), now: Arc::new(move || plan.now()) }, bank)
}

pub(crate) struct Rig {
    pub(crate) app: App,
    pub(crate) bank: Arc<FileBank>,
    pub(crate) tables: Tables,
    keys: Keys,
}

impl Rig {
    pub(crate) async fn new() -> Self {
        let keys = keys().await;
        let tables = Tables::create(&keys).await;
        let (app, bank) = failing_app(store_of(&keys), &tables.url, tables.folder.path()).await;
        Self { app, bank, tables, keys }
    }

    pub(crate) fn plan(&self, point: &str, mishap: Mishap) {
        self.bank.plan.add(point, mishap);
    }

    pub(crate) fn stall(&self, point: &str) -> Arc<Barrier> {
        let barrier = Arc::new(Barrier::new(2));
        self.plan(point, Mishap::Stall(Arc::clone(&barrier)));
        barrier
    }

    /// Plans that this write commits, and that its run cannot find that out.
    pub(crate) fn hide_commit_of(&self, write: &str) {
        self.plan(&format!("after {write}"), Mishap::Error);
        self.plan("before recall", Mishap::Error);
    }

    /// Returns the router of a new process.
    pub(crate) fn router(&self) -> Router {
        router(Engine::new(self.app.store.clone()), &self.app)
    }

    pub(crate) async fn send(&self, request: Request<String>) -> (u16, String) {
        send(self.router(), request).await
    }

    /// Sends the request as the retry of a run that still holds its lease.
    pub(crate) async fn take_over(&self, request: Request<String>) -> (u16, String) {
        loop {
            self.keys.elapse(PAST_LEASE).await;
            let response = self.send(request.clone()).await;
            // A stalled run may have renewed its lease in between.
            if !response.1.contains("in-progress") {
                return response;
            }
        }
    }

    /// Moves the clocks of the store and of the shop.
    pub(crate) async fn elapse(&self, by: Duration) {
        self.keys.elapse(by).await;
        self.bank.plan.delay(by);
    }

    /// Lets the worker of a new process finish what is abandoned.
    pub(crate) async fn work(&self) {
        self.elapse(PAST_LEASE).await;
        let (_, service) = wire(Engine::new(self.app.store.clone()), self.app.clone());
        service.on_demand().pass(Duration::from_mins(10)).await.unwrap();
    }

    /// Returns the payments at the bank, the number of orders, and the units in stock.
    pub(crate) async fn books(&self) -> (Vec<i64>, i64, i64) {
        assert!(self.bank.plan.is_done(), "a planned mishap has not happened");
        (self.bank.payments(), self.tables.orders().await, self.tables.units().await)
    }
}

pub(crate) fn router(engine: Engine, app: &App) -> Router {
    let (router, service) = wire(engine, app.clone());
    _ = service.on_demand();
    router
}

pub(crate) async fn send(router: Router, request: Request<String>) -> (u16, String) {
    let response = router.oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    (status, String::from_utf8_lossy(&body).into_owned())
}

pub(crate) fn post(path: &str, user: &str, key: &str, json: &str) -> Request<String> {
    let request = Request::post(path).header("authorization", user).header("idempotency-key", key);
    request.header("content-type", "application/json").body(json.to_owned()).unwrap()
}

pub(crate) fn checkout() -> Request<String> {
    post("/orders", "customer 42", "order-42", "{}")
}

pub(crate) fn restock() -> Request<String> {
    post("/stock", "staff 7", "delivery-1", r#"{"item": "a book", "units": 10}"#)
}

/// Pays the invoice. Without a key, the request is that of an old client.
pub(crate) fn payment(key: Option<&str>) -> Request<String> {
    let request = post("/invoices/i1/payment", "customer 42", key.unwrap_or_default(), "");
    if key.is_some() { request } else { without_key(request) }
}

pub(crate) fn without_key(mut request: Request<String>) -> Request<String> {
    request.headers_mut().remove("idempotency-key");
    request
}

pub(crate) fn refund(key: &str, cents: u32) -> Request<String> {
    post("/refunds", "staff 7", key, &format!(r#"{{"order": "o1", "cents": {cents}}}"#))
}
