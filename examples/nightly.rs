//! A nightly settlement that runs once for each date, with two processes and after nights without any.
//!
//! A real service also registers a reconciliation for its call, as `reconciliation.rs` does.
//!
//! ```text
//! cargo run --example nightly
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

use std::{sync::Arc, time::Duration};

use chrono::{Days, NaiveDate, NaiveTime, Utc};
use idem::{Delayed, error::Invalid, prelude::*, service::Service};
use tokio::sync::Mutex;

/// Its key and its input are the date that it settles, and never the date on which it runs.
const SETTLE: JobName<NaiveDate, (), Delayed> =
    JobName::new("settle").longest_delay(Duration::from_hours(48));
/// The bank remembers a key for at least this long.
const KEYED: Effect = Effect::keyed(Duration::from_hours(6));
/// How long `main` waits for the background work.
const GIVE_UP_AFTER: Duration = Duration::from_mins(10);

/// Alert if `next_date` falls behind, since a date that is stuck holds up the later ones.
const TABLE: &str = "CREATE TABLE IF NOT EXISTS schedules (job text PRIMARY KEY, next_date text NOT NULL)";
const ADD_SCHEDULE: &str = "INSERT INTO schedules VALUES ('settle', $1) ON CONFLICT DO NOTHING";
const NEXT_DATE: &str = "SELECT next_date FROM schedules WHERE job = 'settle'";
const ADVANCE: &str = "UPDATE schedules SET next_date = $1 WHERE job = 'settle'";

/// Stands for the bank. It has the date of each call.
type Bank = Arc<Mutex<Vec<NaiveDate>>>;

#[derive(Clone)]
struct App {
    store: SqliteStore,
    bank: Bank,
}

async fn next_date(store: &SqliteStore) -> Result<NaiveDate, BoxError> {
    let date: String = sqlx::query_scalar(NEXT_DATE).fetch_one(store.pool()).await?;
    Ok(date.parse()?)
}

/// A date is settled when it has ended in UTC. A time in the past means now, so missed nights follow at once.
fn settlement(date: NaiveDate) -> Result<Message, Invalid> {
    let midnight = (date + Days::new(1)).and_time(NaiveTime::MIN).and_utc();
    SETTLE.message_at(date, date, midnight)
}

async fn settle(mut op: Operation, app: App, date: NaiveDate) -> Result<(), BoxError> {
    // Keys expire, so only the row can refuse a very late message.
    let is_settled = date < next_date(&app.store).await?;
    if op.record("is settled", is_settled).await? {
        return Ok(());
    }

    op.effect("transfer", KEYED, async |key| {
        println!("bank: settling {date} with the key {key}");
        app.bank.lock().await.push(date);
        Ok(())
    })
    .await?;

    let next = date + Days::new(1);
    let mut tx = app.store.begin(op).await?;
    sqlx::query(ADVANCE).bind(next.to_string()).execute(&mut *tx).await?;
    tx.emit(settlement(next)?).await?;
    Ok(tx.finish(()).await?)
}

/// Each process calls this at its start. `first_date` counts only for a new database.
async fn prepare(url: &str, bank: &Bank, first_date: NaiveDate) -> Result<Service<App>, BoxError> {
    let store = SqliteStore::connect(url).await?;
    store.migrate().await?;
    store.check().await?;
    sqlx::query(TABLE).execute(store.pool()).await?;
    sqlx::query(ADD_SCHEDULE).bind(first_date.to_string()).execute(store.pool()).await?;

    // The chain goes on from the stored date, even if its message was discarded. A job that is queued twice
    // runs once.
    let message = settlement(next_date(&store).await?)?;
    let mut tx = store.pool().begin().await?;
    store.outbox().add(&mut tx, message).await?;
    store.commit(tx).await?;

    let app = App { store: store.clone(), bank: Arc::clone(bank) };
    let mut service = Service::new(&Engine::new(store.clone()), &store, app);
    service.job(SETTLE, settle);
    Ok(service)
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let folder = tempfile::tempdir()?;
    let url = format!("sqlite://{}/shop.db", folder.path().display());
    let bank = Bank::default();

    // Nothing has run for three nights. These two services stand for two processes.
    let today = Utc::now().date_naive();
    let first_date = today - Days::new(3);
    let services = [prepare(&url, &bank, first_date).await?, prepare(&url, &bank, first_date).await?];
    let processes = services.map(Service::start);

    let store = SqliteStore::connect(&url).await?;
    let mut poll = tokio::time::interval(Duration::from_millis(100));
    let began = poll.tick().await;
    while next_date(&store).await? < today {
        assert!(poll.tick().await - began < GIVE_UP_AFTER, "the settlements have not caught up");
    }
    for running in processes {
        running.stop(Duration::from_secs(5)).await;
    }

    let next = next_date(&store).await?;
    println!("the settlement of {next} waits for midnight");
    assert!(next <= Utc::now().date_naive());
    let dates: Vec<_> = first_date.iter_days().take_while(|date| *date < next).collect();
    assert_eq!(*bank.lock().await, dates);
    Ok(())
}

#[test]
fn each_date_is_settled_once() -> Result<(), BoxError> {
    main()
}

#[tokio::test]
async fn a_start_goes_on_from_the_stored_date_when_all_keys_and_messages_are_gone() -> Result<(), BoxError> {
    let folder = tempfile::tempdir()?;
    let url = format!("sqlite://{}/shop.db", folder.path().display());
    let bank = Bank::default();
    let store = SqliteStore::connect(&url).await?;
    let first_date = Utc::now().date_naive() - Days::new(2);
    let running = prepare(&url, &bank, first_date).await?.without_worker().without_relay().start();
    let job = running.job(SETTLE);
    job.run(first_date, first_date).await?;

    let forget = "DELETE FROM idempotency_key; DELETE FROM idempotency_key_outbox";
    sqlx::raw_sql(forget).execute(store.pool()).await?;
    drop(prepare(&url, &bank, first_date).await?);
    job.run(first_date, first_date).await?;
    Relay::without_publisher(store).job(job).pass().await?;
    assert!(bank.lock().await.starts_with(&[first_date, first_date + Days::new(1)]));
    Ok(())
}
