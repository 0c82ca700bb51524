//! A seat is paid or free in the end.

use std::cell::Cell;

use axum::{Router, routing::post};
use idem::{
    Engine, Idempotency, Scope, SqliteStore,
    testing::{Harness as _, ProviderError, SqliteHarness, crash_test},
};
use tower::ServiceExt as _;

use super::{
    provider::{CAPTURES, IS_APPROVED, IS_LATE, OUTAGE, RELEASED},
    ticket::{SHOWS, buy_a_ticket},
};
use crate::{
    manual::install,
    rig::{app, request},
};

async fn one_seat(store: &SqliteStore) {
    for sql in [SHOWS, "INSERT INTO shows VALUES (7, 1)"] {
        sqlx::raw_sql(sql).execute(store.pool()).await.unwrap();
    }
}

async fn free_seats(store: &SqliteStore) -> i64 {
    sqlx::query_scalar("SELECT free FROM shows").fetch_one(store.pool()).await.unwrap()
}

#[tokio::test]
async fn a_held_seat_is_paid_or_free_whether_the_retry_comes_in_time_or_late() {
    for (is_late, declines) in [(false, false), (true, false), (false, true)] {
        let given_up = Cell::new(0);
        crash_test(SqliteHarness::start().await, async |trial| {
            let (store, bank) = (trial.harness().sqlite(), trial.provider("bank"));
            let bank = install(if declines { bank.declining() } else { bank });
            one_seat(&store).await;
            let app = app(trial, &store, |op, store| buy_a_ticket(op, store, 7));
            IS_LATE.set(false);
            trial.send_once(&app, &request("{}")).await;
            IS_LATE.set(is_late);
            let status = trial.send(&app, &request("{}")).await.status().as_u16();
            let expected = if status == 201 { (201, "authorize, capture", 0) } else { (402, "", 1) };
            assert_eq!((status, &*bank.ledger().join(", "), free_seats(&store).await), expected);
            given_up.set(given_up.get() + usize::from(status == 402));
            Ok(())
        })
        .await;
        assert_eq!(given_up.get() > 0, is_late || declines);
    }
}

#[tokio::test]
async fn only_the_refusal_of_a_first_capture_frees_the_seat_and_the_card() {
    use ProviderError::{Rejected, TimedOut};
    for (captures, expected) in [(vec![Rejected], (402, 1, 1)), (vec![Rejected, TimedOut], (503, 0, 0))] {
        let harness = SqliteHarness::start().await;
        let store = harness.sqlite();
        one_seat(&store).await;
        let own = store.clone();
        let idem = Idempotency::new(Engine::new(store.clone()), |_| Scope::new(42).ok()).store_requests();
        let app = Router::new().route("/", post(idem.resumable(move |op| buy_a_ticket(op, own, 7))));
        CAPTURES.set(captures);
        RELEASED.take();
        IS_APPROVED.set(true);
        app.clone().oneshot(request("{}")).await.unwrap();
        let status = app.oneshot(request("{}")).await.unwrap().status().as_u16();
        assert_eq!((status, free_seats(&store).await, RELEASED.take().len()), expected);
    }
}

#[tokio::test]
async fn a_held_seat_comes_free_while_the_provider_is_down() {
    let harness = SqliteHarness::start().await;
    let store = harness.sqlite();
    one_seat(&store).await;
    let (own, idem) = (
        store.clone(),
        Idempotency::new(Engine::new(store.clone()), |_| Scope::new(42).ok()).store_requests(),
    );
    let app = Router::new().route("/", post(idem.resumable(move |op| buy_a_ticket(op, own, 7))));
    OUTAGE.set(Some(0));
    // The late runs make one call each, which is the void.
    for (is_late, free, calls) in [(false, 0, 1), (false, 0, 2), (true, 1, 3), (true, 1, 4)] {
        IS_LATE.set(is_late);
        let status = app.clone().oneshot(request("{}")).await.unwrap().status();
        assert_eq!((status.as_u16(), free_seats(&store).await, OUTAGE.get()), (503, free, Some(calls)));
    }
}
