//! The guide's webhook for a sender that holds later events behind a failed one.
//!
//! Check the signature before `accept`, and call it only for an event that reports a success. With other
//! senders, write your rows in the webhook itself, which is simpler. A job is also the way to run that code
//! under `crash_test`.

use std::{collections::VecDeque, time::Duration};

use http::StatusCode;
use idem::{
    prelude::*,
    testing::{Harness as _, SqliteHarness},
};

const FIND_PAYMENT: &str = "SELECT 1 FROM payments WHERE id = $1";
const MARK_PAID: &str = "UPDATE payments SET state = 'paid' WHERE id = $1 AND state <> 'paid'";

/// Its key is the event's id, and its input the payment's.
const SUCCEEDED: JobName<String> = JobName::new("payment succeeded");

async fn accept(store: &SqliteStore, event_id: &str, payment: &str) -> Result<StatusCode, Problem> {
    let mut tx = store.pool().begin().await?;
    store.outbox().add(&mut tx, SUCCEEDED.message(event_id, payment.to_owned())?).await?;
    store.commit(tx).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn mark_paid(op: Operation, store: SqliteStore, payment: String) -> Result<(), BoxError> {
    let mut tx = store.begin(op).await?;
    if sqlx::query(FIND_PAYMENT).bind(&payment).fetch_optional(&mut *tx).await?.is_none() {
        return Err("the payment is not booked yet".into());
    }
    sqlx::query(MARK_PAID).bind(&payment).execute(&mut *tx).await?;
    Ok(tx.finish(()).await?)
}

async fn by_rule_11(store: &SqliteStore, payment: &str) -> Result<StatusCode, Problem> {
    if sqlx::query(FIND_PAYMENT).bind(payment).fetch_optional(store.pool()).await?.is_none() {
        return Ok(StatusCode::SERVICE_UNAVAILABLE);
    }
    sqlx::query(MARK_PAID).bind(payment).execute(store.pool()).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn add(store: &SqliteStore, payment: usize) {
    let add = sqlx::query("INSERT INTO payments VALUES ($1, 'pending')").bind(payment.to_string());
    add.execute(store.pool()).await.unwrap();
}

/// The first event is about a payment that never gets a row, and the second about one whose row is late.
/// Returns the payments that are marked as paid, and the dead letters.
async fn after_a_day(queues_jobs: bool) -> (i64, i64) {
    let harness = SqliteHarness::start().await;
    let store = harness.sqlite();
    sqlx::raw_sql("CREATE TABLE payments (id text, state text)").execute(store.pool()).await.unwrap();
    for payment in 2..=20 {
        add(&store, payment).await;
    }
    let job = SUCCEEDED.job(&Engine::new(store.clone()), store.clone(), mark_paid);
    let mut events: VecDeque<_> = (0..=20).chain([20]).map(|payment| payment.to_string()).collect();
    for hour in 0..24 {
        while let Some(id) = events.front() {
            let status =
                if queues_jobs { accept(&store, id, id).await } else { by_rule_11(&store, id).await };
            if !status.unwrap().is_success() {
                break;
            }
            events.pop_front();
        }
        let relay = Relay::without_publisher(store.clone()).job(&job).within(Duration::from_secs(30));
        relay.pass().await.unwrap();
        if hour == 2 {
            add(&store, 1).await;
        }
        harness.elapse(Duration::from_hours(1)).await;
    }
    let read = "SELECT (SELECT count(*) FROM payments WHERE state = 'paid'),
        (SELECT count(*) FROM idempotency_key_outbox WHERE dead_at IS NOT NULL)";
    sqlx::query_as(read).fetch_one(store.pool()).await.unwrap()
}

#[tokio::test]
async fn a_payment_without_a_row_holds_back_no_other_if_its_event_is_a_job() {
    assert_eq!(after_a_day(false).await, (0, 0));
    assert_eq!(after_a_day(true).await, (20, 1));
}
