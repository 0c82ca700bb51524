//! Charges on a Postgres that allows few connections, against one that allows enough.

use std::time::Duration;

use axum::Router;
use figures::{Spread, take_turns};
use idem::PostgresStore;
use idem_test_support::{Database, Postgres};
use sqlx::AssertSqlSafe;
use uuid::Uuid;

use crate::{
    ORDERS, Plan,
    load::{Job, send},
    ours,
};

const PROVIDER: Duration = Duration::from_millis(100);

pub(crate) async fn measure(plan: &Plan, server: &Postgres) {
    let (charges, clients) = if plan.each.is_zero() { (2, 2) } else { (600, 50) };
    println!("\n{charges} charges of {clients} clients, with a provider of {PROVIDER:?}");
    let ways = [hosted(server, 100).await, hosted(server, 20).await];
    let [enough, few] = take_turns(plan.rounds, &ways, async |(app, _)| {
        let app = app.clone();
        let charge = move || {
            let app = app.clone();
            async move {
                send(&app, Job::Charge, Uuid::new_v4()).await;
            }
        };
        figures::rate(charges, clients, charge).await
    })
    .await;
    let Spread { low, median, high } = Spread::of_ratios(&enough, &few);
    println!("time with 20 connections against 100: {median:.2} (quartiles {low:.2} to {high:.2})");
}

/// A service whose role has this limit.
async fn hosted(server: &Postgres, limit: u32) -> (Router, Database) {
    let database = server.database().await;
    let name = database.name();
    let setup = format!(
        "CREATE ROLE {name} LOGIN CONNECTION LIMIT {limit}; ALTER DATABASE {name} OWNER TO {name};
         SET ROLE {name}; {ORDERS}"
    );
    sqlx::raw_sql(AssertSqlSafe(setup)).execute(&database.pool(1).await).await.expect("a role");
    let url = format!("postgres://{name}@{}/{name}", server.addr());
    let store = PostgresStore::connect(&url).await.expect("a store");
    store.migrate().await.expect("tables");
    (ours::with_provider(store, PROVIDER), database)
}
