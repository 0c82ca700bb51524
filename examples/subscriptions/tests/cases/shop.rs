//! A service whose time passes, and whose background work runs, only when the test says so.

use std::{sync::Arc, time::Duration};

use axum::Router;
use chrono::{TimeDelta, Utc};
use idem::Engine;

use super::{bank::Bank, customer::Customer};
use crate::subscription::{Due, Subscription, TABLES};
use crate::{Database, Store, app::App, renewal::renewal_at, wiring::wire};

/// It is longer than a lease, and than the pause of a failed job.
pub const A_WHILE: TimeDelta = TimeDelta::minutes(30);
/// One renewal falls into it, in any season.
pub const A_MONTH: TimeDelta = days(31);

pub const fn days(count: i64) -> TimeDelta {
    TimeDelta::days(count)
}

pub fn first_due() -> Due {
    ("sub".to_owned(), 1, 0)
}

/// Adds Ann's subscription with its job. Its id is fixed, so a second database can stand for a backup.
pub async fn add_subscription(store: &Store, due_in: TimeDelta) {
    let due_at = Utc::now() + due_in;
    let insert = "INSERT INTO subscriptions (id, account, cents, due_at) VALUES ('sub', 'ann', 900, $1)";
    let mut tx = store.pool().begin().await.unwrap();
    sqlx::query(insert).bind(due_at.timestamp()).execute(&mut *tx).await.unwrap();
    store.outbox().add(&mut tx, renewal_at(&first_due(), due_at).unwrap()).await.unwrap();
    store.commit(tx).await.unwrap();
}

pub async fn execute(store: &Store, sql: &'static str) {
    sqlx::raw_sql(sql).execute(store.pool()).await.unwrap();
}

pub async fn invoiced_periods(store: &Store) -> Vec<i64> {
    sqlx::query_scalar("SELECT period FROM invoices ORDER BY period").fetch_all(store.pool()).await.unwrap()
}

/// Moves the times of idem and of the rows into the past.
pub async fn elapse(database: &Database, by: TimeDelta) {
    database.elapse(by.to_std().unwrap()).await;
    let shift = sqlx::query("UPDATE subscriptions SET due_at = due_at - $1").bind(by.num_seconds());
    shift.execute(database.store.pool()).await.unwrap();
}

pub fn open_routes(app: &App) -> Router {
    let (router, service) = wire(app.clone());
    service.without_worker().without_relay().start();
    router
}

/// The relay and the worker are new each time, since what they remember does not move with the stored times.
pub async fn run_due_work(app: &App) {
    let (_, service) = wire(app.clone());
    let (_, worker, relay) = service.start_in_trial();
    relay.unwrap().within(Duration::from_secs(30)).pass().await.unwrap();
    worker.pass().await.unwrap();
}

pub struct Shop {
    pub app: App,
    pub bank: Arc<Bank>,
    pub ann: Customer,
    pub database: Database,
}

impl Shop {
    /// Ann's first period is due in 20 days.
    pub async fn open() -> Self {
        Self::with(Arc::default(), |engine| engine).await
    }

    /// The shop as it was when it opened. The provider remembers what has happened since.
    pub async fn restored(&self) -> Self {
        Self::with(self.bank.clone(), Engine::after_restore).await
    }

    async fn with(bank: Arc<Bank>, configure: fn(Engine) -> Engine) -> Self {
        let database = Database::create().await;
        let store = database.store.clone();
        execute(&store, TABLES).await;
        add_subscription(&store, days(20)).await;
        let app = App { engine: configure(Engine::new(store.clone())), store, provider: bank.clone() };
        Self { ann: Customer::new(&open_routes(&app), "ann"), app, bank, database }
    }

    pub async fn wait(&self, time: TimeDelta) {
        elapse(&self.database, time).await;
        run_due_work(&self.app).await;
    }

    pub async fn row(&self) -> Subscription {
        Subscription::load(&self.app.store, "sub").await.unwrap()
    }

    /// Returns the periods that are charged, and checks that each has its invoice.
    pub async fn paid(&self) -> Vec<i64> {
        assert_eq!(self.bank.periods(), invoiced_periods(&self.app.store).await, "charges and invoices");
        self.bank.periods()
    }
}
