//! What becomes of a key that is never retried.

use std::{sync::Arc, time::Duration};

use axum::http::Request;
use idem::{
    Engine, Idempotency, KeyStore as _, Scope,
    admin::{self, Decided},
    store::State,
    worker::Worker,
};
use idem_console::{Console, Person};
use tower::ServiceExt as _;

use crate::{
    handler::Till,
    keys::{DAY, Keys, on_each_store},
    mishaps::{Mishaps, crash, crash_after},
    responses::assert_bound,
    server::{FRONTS, Front, Server, Wrapper, converted, long_lease},
};

on_each_store! {
    a_crashed_request_is_run_by_no_worker_and_expires
    a_crash_between_any_two_writes_of_the_handlers_run_leaves_a_key_that_expires
    a_crash_right_after_the_claim_leaves_a_key_that_expires
    a_run_that_a_shutdown_drops_expires
    a_crashed_request_expires_after_an_operators_stop_and_retry
    a_worker_that_dies_after_any_write_leaves_the_record_to_the_next
    a_request_that_comes_before_the_workers_claim_keeps_its_outcome
}

async fn assert_expires(keys: &Keys, front: Front, key: &str) {
    assert_eq!(keys.waiting().await, 0, "{front:?} {key}");
    keys.elapse(30 * DAY + Duration::from_hours(1)).await;
    keys.work().await;
    assert_eq!(keys.record(front, key).await, None, "{front:?} {key}");
}

async fn a_crashed_request_is_run_by_no_worker_and_expires(keys: Keys) {
    for front in FRONTS {
        crash(&keys, front, Wrapper::Repeatable, "k").await;
        let Server { client, .. } = &Server::repeatable(&keys, front);
        assert_eq!(client.cancel("k").await, "409 running");
        assert_console_denies_nothing(&keys, front, "k").await;

        // Even a worker that has a handler for this route leaves the request to its client.
        let till = Till::new();
        let idem = Idempotency::recommended(Engine::new(Arc::clone(&keys.store)), |_| Scope::new("any").ok());
        let worker = Worker::new(&keys.store).route(
            "POST /pay",
            &idem.resumable(converted).reads_headers([]),
            till.clone(),
        );
        assert_eq!(worker.pass().await.unwrap().settled, 1);
        assert_eq!(till.runs(), 0);
        assert_bound(&keys, front, "k").await;
        assert_console_denies_nothing(&keys, front, "k").await;
        assert_expires(&keys, front, "k").await;
    }
}

/// Later releases have to expire these records, and earlier ones have to read them.
#[tokio::test]
async fn the_recovery_point_is_stored_as_a_journal_without_effects() {
    let keys = Keys::on_memory().await;
    let stored = async || {
        let point = keys.record(Front::Axum, "k").await.unwrap().point.unwrap();
        format!("{} {}", point.name(), str::from_utf8(point.data()).unwrap())
    };
    crash(&keys, Front::Axum, Wrapper::Repeatable, "k").await;
    assert_eq!(stored().await, r#"idem:repeatable {"v":1,"route":"POST /pay","effects":[]}"#);
    keys.work().await;
    let notes = r#"{"name":"idem:notes {\"failure\":null,\"effects\":{},\"called\":true}"}"#;
    assert_eq!(
        stored().await,
        format!(r#"idem:repeatable {{"v":1,"route":"POST /pay","effects":[{notes}]}}"#)
    );
}

async fn assert_console_denies_nothing(keys: &Keys, front: Front, key: &str) {
    let Some(desk) = keys.desk.clone() else { return };
    let record = keys.record(front, key).await.unwrap();
    let console = Console::new(desk, |_| Some(Person::new("on call").decides(true))).router();
    for path in [format!("/operation/{}", record.operation), "/operations".to_owned()] {
        let response =
            console.clone().oneshot(Request::get(path).body(String::new()).unwrap()).await.unwrap();
        let page = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        let page = String::from_utf8_lossy(&page).to_lowercase();
        assert!(page.contains(&record.id.name()), "{page}");
        for denial in ["nothing was done", "did nothing", "not done"] {
            assert!(!page.contains(denial), "{denial}: {page}");
        }
    }
}

async fn a_crash_between_any_two_writes_of_the_handlers_run_leaves_a_key_that_expires(keys: Keys) {
    for front in FRONTS {
        // The claim and the recovery point come first.
        let first = if keys.store.takes_start_records() { 1 } else { 2 };
        for (end, later) in [("201", 1), ("402", 1), ("500", 2), ("panic", 2)] {
            let writes_of_run = first + later;
            for writes in first..writes_of_run {
                let key = format!("{end} after {writes}");
                assert!(crash_after(&keys, front, &key, end, writes).await);
                keys.work().await;
                assert_bound(&keys, front, &key).await;
                assert_expires(&keys, front, &key).await;
            }
            assert!(!crash_after(&keys, front, end, end, writes_of_run).await, "{end} needs more writes");
        }

        // A retry that dies, even before its own recovery point, finds that of the first run.
        for writes in 1..3 {
            let key = format!("retry after {writes}");
            Server::repeatable(&keys, front).client.pay(&key, "500").await;
            assert!(crash_after(&keys, front, &key, "500", writes).await);
            keys.work().await;
            assert_bound(&keys, front, &key).await;
            assert_expires(&keys, front, &key).await;
        }
    }
}

async fn a_crash_right_after_the_claim_leaves_a_key_that_expires(keys: Keys) {
    for front in FRONTS {
        assert!(crash_after(&keys, front, "k", "201", 1).await);
        // Only the store in memory needs a second write. Its record is ended after the retention.
        if keys.desk.is_none() {
            assert_eq!((keys.work().await.settled, keys.waiting().await), (0, 1));
            keys.elapse(31 * DAY).await;
        }
        assert_eq!(keys.work().await.settled, 1);
        assert_bound(&keys, front, "k").await;
        assert_expires(&keys, front, "k").await;
    }
}

async fn a_run_that_a_shutdown_drops_expires(keys: Keys) {
    for front in FRONTS {
        let server = Server::repeatable(&keys, front);
        let first = tokio::spawn(server.client.pay("k", "hang"));
        server.till.holds().await;
        server.engine.drain(Duration::ZERO).await;
        assert_eq!(first.await.unwrap(), "503 outcome-unknown", "{front:?}");
        keys.end_leases().await;
        keys.work().await;
        assert_bound(&keys, front, "k").await;
        assert_expires(&keys, front, "k").await;
    }
}

async fn a_crashed_request_expires_after_an_operators_stop_and_retry(keys: Keys) {
    crash(&keys, Front::Axum, Wrapper::Repeatable, "k").await;
    let decided = Decided::new("on call", "to look at it").unwrap();
    let seen = async || keys.record(Front::Axum, "k").await.unwrap();
    admin::stop(&keys.store, &seen().await, &decided).await.unwrap();
    keys.end_leases().await;
    assert_eq!(keys.work().await.settled, 0);
    admin::retry(&keys.store, &seen().await, &decided).await.unwrap();
    keys.end_leases().await;
    keys.work().await;
    assert_bound(&keys, Front::Axum, "k").await;
    assert_expires(&keys, Front::Axum, "k").await;
}

async fn a_worker_that_dies_after_any_write_leaves_the_record_to_the_next(keys: Keys) {
    for writes in 0..3 {
        crash(&keys, Front::Axum, Wrapper::Repeatable, "k").await;
        let mishaps = Mishaps::after_writes(&keys, writes);
        let worker = Worker::new(&mishaps.hooked());
        tokio::select! {
            report = worker.pass() => panic!("the worker needs only {writes} writes: {report:?}"),
            () = mishaps.stops() => {}
        }
        assert_eq!(Server::repeatable(&keys, Front::Axum).client.cancel("k").await, "409 running");
        keys.end_leases().await;
        assert_eq!(keys.work().await.settled, 1);
        assert_bound(&keys, Front::Axum, "k").await;
        assert_expires(&keys, Front::Axum, "k").await;
    }
}

async fn a_request_that_comes_before_the_workers_claim_keeps_its_outcome(keys: Keys) {
    for (wrapper, end, status) in [
        (Wrapper::Repeatable, "201", "200 done"),
        (Wrapper::Repeatable, "500", "200 needs_retry"),
        (Wrapper::AtMostOnce, "500", "200 in_doubt"),
        (Wrapper::Resumable, "201", "200 in_doubt"),
    ] {
        let key = format!("{wrapper:?} {end}");
        crash(&keys, Front::Axum, Wrapper::Repeatable, &key).await;
        let mishaps = Mishaps::after_writes(&keys, 0);
        let worker = Worker::new(&mishaps.hooked());
        let Server { client, .. } = &Server::start(Arc::clone(&keys.store), Front::Axum, wrapper, long_lease);
        let overtake = async {
            mishaps.stops().await;
            client.pay(&key, end).await;
            let record = keys.record(Front::Axum, &key).await.unwrap();
            mishaps.resume();
            record
        };
        let (report, before) = tokio::join!(worker.pass(), overtake);
        assert_eq!(report.unwrap().settled, 0, "{key}");
        let after = keys.record(Front::Axum, &key).await.unwrap();
        assert_eq!(after.point, before.point, "{key}");
        assert_eq!(after.state == State::InProgress, before.state == State::InProgress, "{key}");
        assert_eq!(client.status(&key).await, status, "{key}");
    }
}
