//! A subscription that renews itself: each job charges one period, and queues the next job with a delay.
//!
//! A period lasts one second here. `examples/subscriptions` also handles declines, moves and pauses.
//!
//! A real service also registers a reconciliation for its call, as `reconciliation.rs` does.
//!
//! ```text
//! cargo run --example renewal
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

use std::{
    collections::HashSet,
    sync::Arc,
    time::{Duration, SystemTime},
};

use idem::{Delayed, prelude::*, service::Service};
use tokio::sync::Mutex;
use uuid::Uuid;

const PERIOD: Duration = Duration::from_secs(1);
/// The provider remembers a key for at least this long.
const KEYED: Effect = Effect::keyed(Duration::from_hours(6));
/// How long `main` waits for the background work.
const GIVE_UP_AFTER: Duration = Duration::from_mins(10);

const TABLES: &str = "
    CREATE TABLE subscriptions (id text PRIMARY KEY, last_period bigint);
    CREATE TABLE invoices (subscription text, period bigint)";
/// "Not due" is final for its key, so raising `last_period` after the chain has ended bills nothing. Give a
/// customer who comes back a new row, with a new id.
const IS_DUE: &str = "SELECT 1 FROM subscriptions WHERE id = $1 AND $2 <= last_period";

/// The key and the input of a job: a subscription, its period, and the attempt to pay for it. No part comes
/// from the clock. The attempt stays 0 until you retry declines, but the form of a key must never change.
/// Raise it only in the transaction that books a decline, or two attempts find one period due.
type Due = (String, i64, i64);

/// The delay has to exceed the period. Otherwise `message_at` fails after the charge, which is then not booked.
const RENEWAL: JobName<Due, (), Delayed> =
    JobName::new("renewal").longest_delay(Duration::from_hours(60 * 24));

#[derive(Clone)]
struct App {
    store: SqliteStore,
    /// Stands for the payment provider, which charges once for each key.
    charges: Arc<Mutex<HashSet<String>>>,
}

#[expect(clippy::disallowed_methods, reason = "an application may read its clock")]
async fn renew(mut op: Operation, app: App, due: Due) -> Result<(), BoxError> {
    let (id, period, _attempt) = due;
    // The row may change between two runs. A run that resumes after the charge must still book it.
    let row = sqlx::query(IS_DUE).bind(&id).bind(period).fetch_optional(app.store.pool()).await?;
    if !op.record("is due", row.is_some()).await? {
        return Ok(());
    }

    op.effect("charge", KEYED, async |key| {
        println!("provider: charging period {period}");
        app.charges.lock().await.insert(key.hex());
        Ok(())
    })
    .await?;

    // The invoice and the next job are committed together, so the chain cannot break.
    let mut tx = app.store.begin(op).await?;
    sqlx::query("INSERT INTO invoices VALUES ($1, $2)").bind(&id).bind(period).execute(&mut *tx).await?;
    // A late run delays all later periods. For fixed dates, compute the time from the row.
    let next = (id, period + 1, 0);
    tx.emit(RENEWAL.message_at(&next, next.clone(), SystemTime::now() + PERIOD)?).await?;
    Ok(tx.finish(()).await?)
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let folder = tempfile::tempdir()?;
    let store = SqliteStore::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await?;
    store.migrate().await?;
    store.check().await?;
    sqlx::raw_sql(TABLES).execute(store.pool()).await?;

    let app = App { store: store.clone(), charges: Arc::default() };
    let engine = Engine::new(store.clone());
    let mut service = Service::new(&engine, &store, app.clone());
    service.job(RENEWAL, renew);
    let running = service.start();

    // The transaction that adds a subscription for three periods also queues its first job.
    let id = Uuid::new_v4().to_string();
    let first = (id.clone(), 1, 0);
    let mut tx = store.pool().begin().await?;
    sqlx::query("INSERT INTO subscriptions VALUES ($1, 3)").bind(&id).execute(&mut *tx).await?;
    store.outbox().add(&mut tx, RENEWAL.message(&first, first.clone())?).await?;
    store.commit(tx).await?;

    // The job of the fourth period finds nothing due, and ends the chain.
    let last = running.job(RENEWAL).id((&id, 4, 0))?;
    let mut poll = tokio::time::interval(Duration::from_millis(100));
    let began = poll.tick().await;
    while !matches!(engine.status(&last).await?, KeyStatus::Done(_)) {
        assert!(poll.tick().await - began < GIVE_UP_AFTER, "the chain of jobs has not ended");
    }
    running.stop(Duration::from_secs(5)).await;

    let charges = app.charges.lock().await.len();
    let periods: Vec<i64> =
        sqlx::query_scalar("SELECT period FROM invoices ORDER BY period").fetch_all(store.pool()).await?;
    println!("charges: {charges}, invoices for the periods {periods:?}");
    assert_eq!((charges, periods), (3, vec![1, 2, 3]));
    Ok(())
}

#[test]
fn each_period_is_charged_once() -> Result<(), BoxError> {
    main()
}
