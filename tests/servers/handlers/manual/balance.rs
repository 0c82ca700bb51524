//! The movable date of `examples/subscriptions/README.md`. `.ci/docs` checks that the page quotes this file.

use std::time::{Duration, SystemTime};

use axum::{Json, Router, extract::State, http::StatusCode};
use idem::{
    prelude::*,
    service::Service,
    testing::{Harness as _, SqliteHarness, Trial, crash_test},
};
use tower::ServiceExt as _;

use super::{call as charge_card, install};
use crate::rig::request;

type Due = (String, i64); // a booking's id and version: the job's key, and also its input
const BALANCE: JobName<Due, (), idem::Delayed> =
    JobName::new("balance").longest_delay(Duration::from_hours(400 * 24));

async fn set_date(op: Operation, store: SqliteStore, seen: Due, date: SystemTime) -> Result<Reply, Problem> {
    let raise = "UPDATE bookings SET version = version + 1
        WHERE id = $1 AND version = $2 AND NOT taken RETURNING id, version";
    let mut tx = store.begin(op).await?;
    let due: Option<Due> = sqlx::query_as(raise).bind(seen.0).bind(seen.1).fetch_optional(&mut *tx).await?;
    let due = due.ok_or(Problem::new(StatusCode::CONFLICT, "The booking has changed"))?;
    let job = BALANCE.message_at(&due, due.clone(), date);
    tx.emit(job.map_err(|_| Problem::new(StatusCode::BAD_REQUEST, "The date is too far away"))?).await?;
    Ok(tx.complete(Json(due)).await?)
}

async fn charge_balance(mut op: Operation, store: SqliteStore, (id, version): Due) -> Result<(), BoxError> {
    let take = sqlx::query("UPDATE bookings SET taken = true WHERE id = $1 AND version = $2 AND NOT taken");
    let take = take.bind(&id).bind(version);
    if store.step(&mut op, "take", async |tx| Ok(take.execute(&mut **tx).await?.rows_affected())).await? == 0
    {
        return Ok(()); // the date has moved, so another job charges
    }
    let keyed = Effect::keyed(Duration::from_hours(6));
    let charge = op.effect("balance", keyed, async |key| Ok(charge_card(&id, &key.hex()).await?)).await?;
    let mut tx = store.begin(op).await?;
    sqlx::query("INSERT INTO orders VALUES ($1, $2)").bind(&id).bind(&charge).execute(&mut *tx).await?;
    Ok(tx.finish(()).await?)
}

async fn one_booking(trial: &Trial<SqliteHarness>) -> SqliteStore {
    const TABLES: &str = "CREATE TABLE orders (item text, charge text);
        CREATE TABLE bookings (id text PRIMARY KEY, version bigint, taken boolean);
        INSERT INTO bookings VALUES ('trip', 0, false)";
    let store = trial.harness().sqlite();
    sqlx::raw_sql(TABLES).execute(store.pool()).await.unwrap();
    install(trial.provider("bank"));
    store
}

fn wire(engine: Engine, store: &SqliteStore) -> (Router, Service<SqliteStore>) {
    let mut service = Service::new(&engine, store, store.clone());
    service.job(BALANCE, charge_balance);
    let handler = async |op: Operation, State(store): State<SqliteStore>, Json(body): Json<(i64, u64)>| {
        let (version, days) = body;
        let date = SystemTime::now() + Duration::from_hours(days * 24);
        set_date(op, store, ("trip".to_owned(), version), date).await
    };
    let idem = Idempotency::recommended(engine, |_| Scope::new(42).ok());
    (service.route("POST /", idem.resumable(handler)).with_state(store.clone()), service)
}

/// Moves the date in another process, which has no fault.
async fn move_to_day(store: &SqliteStore, version: i64, day: u32) -> StatusCode {
    let (router, service) = wire(Engine::new(store.clone()), store);
    service.without_worker().without_relay().start();
    let mut request = request(&format!("[{version}, {day}]"));
    request.headers_mut().insert("idempotency-key", format!("day-{day}").parse().unwrap());
    router.oneshot(request).await.unwrap().status()
}

async fn version(store: &SqliteStore) -> i64 {
    sqlx::query_scalar("SELECT version FROM bookings").fetch_one(store.pool()).await.unwrap()
}

async fn assert_one_charge_and_one_order(trial: &Trial<SqliteHarness>) {
    let orders = sqlx::query("SELECT 1 FROM orders").fetch_all(trial.harness().sqlite().pool()).await;
    assert_eq!(orders.unwrap().len(), 1);
    assert_eq!(trial.provider("bank").ledger(), ["trip"]);
}

#[tokio::test]
async fn moves_that_overlap_fail_or_are_refused_leave_one_charge() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let store = one_booking(trial).await;
        let mut statuses: [_; 2] =
            tokio::join!(move_to_day(&store, 0, 30), move_to_day(&store, 0, 60)).into();
        statuses.sort();
        assert_eq!(statuses, [200, 409]);
        let (router, service) = wire(trial.engine(), &store);
        trial.start(service);
        trial.send_and_leave(&router, &request("[1, 365]")).await;
        assert_eq!(move_to_day(&store, version(&store).await, 500).await, 400);
        trial.run_queued().await;
        assert_one_charge_and_one_order(trial).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_move_between_two_runs_of_the_job_leaves_one_charge() {
    let mut statuses = Vec::new();
    crash_test(SqliteHarness::start().await, async |trial| {
        let store = one_booking(trial).await;
        let running = trial.start(wire(trial.engine(), &store).1);
        let due = ("trip".to_owned(), 0);
        let run = || running.job(BALANCE).run(due.clone(), due.clone());
        trial.run_once(run).await;
        statuses.push(move_to_day(&store, 0, 365).await);
        trial.run(run).await?;
        trial.run_queued().await;
        assert_one_charge_and_one_order(trial).await;
        Ok(())
    })
    .await;
    assert!(statuses.contains(&StatusCode::OK) && statuses.contains(&StatusCode::CONFLICT));
}

/// A trial lets both the worker and the client's retry come first.
#[tokio::test]
async fn an_old_move_does_not_override_a_newer_one() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let store = one_booking(trial).await;
        let (router, service) = wire(trial.engine(), &store);
        trial.start(service);
        trial.send_once(&router, &request("[0, 10]")).await;
        assert_eq!(move_to_day(&store, version(&store).await, 90).await, 200);
        let confirmed = version(&store).await;
        trial.send(&router, &request("[0, 10]")).await;
        assert_eq!(move_to_day(&store, 0, 20).await, 409, "a request that first arrives now");
        assert_eq!(version(&store).await, confirmed);
        Ok(())
    })
    .await;
}
