//! What a client gets.

use std::{assert_matches, sync::Arc, time::Duration};

use axum::{
    Router,
    handler::Handler as _,
    http::{Request, StatusCode},
    routing::post,
};
use futures_util::future::join_all;
use idem::{prelude::*, store::State};
use tower::ServiceExt as _;
use tower_http::timeout::TimeoutLayer;

use crate::{
    handler::{END, Till},
    keys::{DAY, Keys, LEASE, on_each_store},
    mishaps::Mishaps,
    server::{FRONTS, Front, Server, Settings, Wrapper, long_lease, pay, send},
};

on_each_store! {
    a_success_is_replayed_for_30_days_without_cookies
    a_duplicate_waits_and_another_request_is_refused
    after_an_error_that_asks_for_a_retry_the_key_stays_bound_and_the_retry_runs
    a_4xx_of_the_first_run_leaves_the_key_unused
    a_4xx_that_is_named_counts_like_a_5xx
    when_a_run_fails_one_duplicate_runs_next
    a_handler_that_is_dropped_with_its_request_counts_like_a_5xx
    the_caller_gets_the_handlers_response_while_the_store_is_away
    a_run_that_outlasts_its_lease_overlaps_with_the_retry_and_one_response_is_stored
    a_request_without_a_key_runs_as_before_and_needs_no_store
    a_request_that_idem_refuses_runs_nothing
    no_request_is_stored_and_a_retry_without_a_record_runs
}

fn server(keys: &Keys, front: Front, settings: Settings) -> Server {
    Server::start(Arc::clone(&keys.store), front, Wrapper::Repeatable, settings)
}

/// Checks that the key belongs to its request, and that nothing says that it is unused.
pub(crate) async fn assert_bound(keys: &Keys, front: Front, key: &str) {
    let server = Server::repeatable(keys, front);
    assert_eq!(server.client.pay_more(key).await, "422 mismatch", "{front:?} {key}");
    assert_eq!(server.client.status(key).await, "200 needs_retry", "{front:?} {key}");
    assert_eq!(server.client.cancel(key).await, "409 needs_retry", "{front:?} {key}");
    if let Some(desk) = &keys.desk {
        let operation = keys.record(front, key).await.unwrap().operation;
        let case = desk.find_one(&operation.to_string()).await.unwrap();
        assert_eq!(case.words(), "in need of a retry");
        assert!(case.next_request().contains("may have been made"), "{}", case.next_request());
    }
}

async fn a_success_is_replayed_for_30_days_without_cookies(keys: Keys) {
    for front in FRONTS {
        let Server { client, .. } = &Server::repeatable(&keys, front);
        let headers = async || {
            let response = client.payment("k", "201").send().await.unwrap();
            ["set-cookie", "custom"].map(|name| response.headers().contains_key(name))
        };
        assert_eq!([headers().await, headers().await], [[true; 2], [false, true]], "{front:?}");
        keys.elapse(29 * DAY + Duration::from_hours(23)).await;
        assert_eq!(client.pay("k", "500").await, "201 run 1");
        keys.elapse(Duration::from_hours(2)).await;
        assert_eq!([client.pay("k", "202").await, client.pay("k", "201").await], ["202 run 2"; 2]);
    }
}

async fn a_duplicate_waits_and_another_request_is_refused(keys: Keys) {
    for front in FRONTS {
        let Server { client, till, .. } = &server(&keys, front, |idem| long_lease(idem).wait(LEASE));
        let requests = tokio::spawn(join_all([(); 20].map(|()| client.pay("k", "hold 201"))));
        till.holds().await;
        assert_eq!(client.pay_more("k").await, "422 mismatch");
        assert_eq!(client.cancel("k").await, "409 running");
        till.release();
        assert_eq!(requests.await.unwrap(), ["201 run 1"; 20], "{front:?}");
        assert_eq!(client.pay_more("k").await, "422 mismatch");
    }
}

async fn after_an_error_that_asks_for_a_retry_the_key_stays_bound_and_the_retry_runs(keys: Keys) {
    for front in FRONTS {
        for end in ["500", "503", "408", "425", "429", "panic"] {
            let Server { client, .. } = &Server::repeatable(&keys, front);
            let first = if end == "panic" { "500 handler-panicked" } else { &format!("{end} run 1") };
            assert_eq!(client.pay(end, end).await, first, "{front:?}");
            assert_bound(&keys, front, end).await;

            // The first run may have paid, so a later refusal frees nothing.
            assert_eq!(client.pay(end, "402").await, "402 run 2");
            assert_bound(&keys, front, end).await;
            assert_eq!([client.pay(end, "201").await, client.pay(end, "500").await], ["201 run 3"; 2]);
        }
    }
    assert_eq!(keys.waiting().await, 0);
}

async fn a_4xx_of_the_first_run_leaves_the_key_unused(keys: Keys) {
    for front in FRONTS {
        let Server { client, .. } = &Server::repeatable(&keys, front);
        assert_eq!(client.pay("changed", "402").await, "402 run 1");
        assert_eq!(client.pay("changed", "409").await, "409 run 2");
        assert_eq!(client.pay("changed", "large 404").await, "404 ");
        let refused = send(client.payment("changed", "201").body("no JSON")).await;
        assert!(refused.starts_with("400 "), "{front:?}: {refused}");
        assert_eq!(client.pay_more("changed").await, "201 run 4");

        assert_eq!(client.pay("cancelled", "402").await, "402 run 5");
        assert_eq!(client.status("cancelled").await, "200 unknown");
        assert_eq!(client.cancel("cancelled").await, "200 cancelled");
        assert_eq!(client.pay("cancelled", "201").await, "410 cancelled");
    }
}

async fn a_4xx_that_is_named_counts_like_a_5xx(keys: Keys) {
    for front in FRONTS {
        let named: Settings = |idem| long_lease(idem).unfinished_if(|response| response.status() == 409);
        let Server { client, .. } = &server(&keys, front, named);
        assert_eq!(client.pay("named", "409").await, "409 run 1");
        assert_bound(&keys, front, "named").await;
        assert_eq!(client.pay("other", "402").await, "402 run 2");
        assert_eq!(client.status("other").await, "200 unknown");

        // The rule never sees a response that is too large.
        assert_eq!(client.pay("large", "large 409").await, "409 ");
        assert_bound(&keys, front, "large").await;
    }
}

async fn when_a_run_fails_one_duplicate_runs_next(keys: Keys) {
    for front in FRONTS {
        let Server { client, till, .. } = &server(&keys, front, |idem| long_lease(idem).wait(LEASE));
        let first = tokio::spawn(client.pay("k", "hold 500"));
        till.holds().await;
        let duplicates = tokio::spawn(join_all([(); 5].map(|()| client.pay("k", "201"))));
        assert_eq!(client.pay_more("k").await, "422 mismatch");
        till.release();
        assert_eq!(first.await.unwrap(), "500 run 1");
        let duplicates = duplicates.await.unwrap();
        assert!(duplicates.contains(&"201 run 2".to_owned()), "{front:?}: {duplicates:?}");
        assert!(duplicates.iter().all(|it| it == "201 run 2" || it.starts_with("503 ")), "{duplicates:?}");
        assert_eq!(till.runs(), 2);
    }
}

async fn a_handler_that_is_dropped_with_its_request_counts_like_a_5xx(keys: Keys) {
    // actix-web drops no request whose client has left. The test of parity drops one with a timeout.
    for front in [Front::Axum, Front::Layer] {
        let Server { client, till, engine, .. } = &Server::repeatable(&keys, front);
        let first = tokio::spawn(client.pay("k", "hang"));
        till.holds().await;
        first.abort();
        first.await.unwrap_err();
        engine.drain(LEASE).await;
        assert_bound(&keys, front, "k").await;
        assert_eq!(Server::repeatable(&keys, front).client.pay("k", "201").await, "201 run 1", "{front:?}");
    }
}

async fn the_caller_gets_the_handlers_response_while_the_store_is_away(keys: Keys) {
    let hasty: Settings =
        |idem| idem.policy(Policy::default().lease(LEASE).settle_within(Duration::from_secs(3)));
    let on_front = async |front| {
        let mishaps = Mishaps::none(&keys);
        let Server { client, till, .. } = &Server::start(mishaps.hooked(), front, Wrapper::Repeatable, hasty);
        let first = tokio::spawn(client.payment("k", "hold 201").send());
        till.holds().await;
        mishaps.set_down(true);
        till.release();
        let response = first.await.unwrap().unwrap();
        assert_eq!(response.headers()["idempotent-replayed"], "false", "{front:?}");
        assert_eq!(response.text().await.unwrap(), "run 1");
    };
    join_all(FRONTS.map(on_front)).await;
}

async fn a_run_that_outlasts_its_lease_overlaps_with_the_retry_and_one_response_is_stored(keys: Keys) {
    for front in FRONTS {
        for end in ["hold 201", "hold 402"] {
            let frozen = Server::repeatable(&keys, front);
            let first = tokio::spawn(frozen.client.pay(end, end));
            frozen.till.holds().await;
            keys.end_leases().await;

            let Server { client, .. } = &Server::repeatable(&keys, front);
            assert_eq!(client.pay(end, "202").await, "202 run 1");
            frozen.till.release();
            assert_eq!(first.await.unwrap(), end.replace("hold ", "") + " run 1", "{front:?}");
            assert_eq!(frozen.client.pay(end, "201").await, "202 run 1");
        }
    }
}

async fn a_request_without_a_key_runs_as_before_and_needs_no_store(keys: Keys) {
    for front in FRONTS {
        let mishaps = Mishaps::none(&keys);
        mishaps.set_down(true);
        let start = |settings| Server::start(mishaps.hooked(), front, Wrapper::Repeatable, settings);
        let Server { client, .. } = &start(long_lease);
        for (run, end) in [(1, "201"), (2, "201"), (3, "402"), (4, "500")] {
            assert_eq!(send(client.bare(end)).await, format!("{end} run {run}"), "{front:?}");
        }
        assert_eq!(client.pay("k", "201").await, "503 store-unavailable");

        assert_eq!(send(start(Idempotency::required).client.bare("201")).await, "400 missing-key");
        assert_eq!(send(start(|idem| idem.required().optional()).client.bare("201")).await, "201 run 1");
    }
}

async fn a_request_that_idem_refuses_runs_nothing(keys: Keys) {
    for front in FRONTS {
        let Server { client, till, .. } = &Server::repeatable(&keys, front);
        let anonymous = client.bare("201").header("idempotency-key", "k");
        assert_eq!(send(anonymous).await, "500 misconfigured", "{front:?}");
        let misplaced = client.bare("201").header("x-idempotency-key", "k");
        assert_eq!(send(misplaced).await, "400 malformed-key");
        let large = client.payment("k", "201").body(" ".repeat(Idempotency::MAX_REQUEST) + "9");
        assert_eq!(send(large).await, "413 body-too-large");
        assert_eq!(till.runs(), 0);
    }
}

async fn no_request_is_stored_and_a_retry_without_a_record_runs(keys: Keys) {
    for front in FRONTS {
        let settings: Settings = |idem| long_lease(idem).store_requests().doubt_unseen();
        let Server { client, till, .. } = &server(&keys, front, settings);
        let retry = tokio::spawn(send(client.payment("k", "hold 201").header("idempotency-attempt", "2")));
        till.holds().await;
        assert_eq!(keys.record(front, "k").await.unwrap().request, None, "{front:?}");
        till.release();
        assert_eq!(retry.await.unwrap(), "201 run 1");
        let state = keys.record(front, "k").await.unwrap().state;
        assert_matches!(state, State::Completed { response, .. } if response.body() == "run 1");
    }
}

fn request(end: &str) -> Request<String> {
    let request = Request::post("/pay").header("idempotency-key", "k").header(END, end);
    request.header("content-type", "application/json").body("900".to_owned()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_timeout_inside_or_outside_lets_the_retry_run() {
    let timeout = TimeoutLayer::with_status_code(StatusCode::REQUEST_TIMEOUT, Duration::from_secs(30));
    for is_inside in [true, false] {
        let idem = Idempotency::new(Engine::new(MemoryStore::new()), |_| Scope::new("ann").ok());
        let route = if is_inside {
            post(idem.repeatable(pay.layer(timeout)))
        } else {
            post(idem.repeatable(pay)).layer(timeout)
        };
        let router = Router::new().route("/pay", route).with_state(Till::new());
        assert_eq!(router.clone().oneshot(request("hang")).await.unwrap().status(), 408);
        assert_eq!(router.oneshot(request("201")).await.unwrap().status(), 201);
    }
}

#[tokio::test]
async fn the_lease_is_five_seconds_unless_the_policy_sets_one() {
    // Its clock stands still.
    let keys = Keys::on_memory().await;
    let cases: [(Settings, Duration); 3] = [
        (|idem| idem, Duration::from_secs(5)),
        (|idem| idem.policy(Policy::default().retention(7 * DAY)), Duration::from_secs(5)),
        (|idem| idem.policy(Policy::default().lease(Policy::LEASE)), Policy::LEASE),
    ];
    for front in FRONTS {
        for (key, (settings, lease)) in ["a", "b", "c"].into_iter().zip(cases) {
            let mishaps = Mishaps::after_writes(&keys, 1);
            let server = Server::start(mishaps.hooked(), front, Wrapper::Repeatable, settings);
            tokio::spawn(server.client.pay(key, "hang"));
            mishaps.stops().await;
            let record = keys.record(front, key).await.unwrap();
            assert_eq!(record.lease_until, record.claimed_at + lease, "{front:?} {key}");
        }
    }
}
