//! A deploy changes a route's wrapper while keys are open, or is rolled back.

use std::{sync::Arc, time::Duration};

use idem::{Engine, Idempotency, KeyStore as _, Policy, Scope, worker::Worker};

use crate::{
    handler::Till,
    keys::{Keys, LEASE, on_each_store},
    mishaps::{Mishaps, crash},
    responses::assert_bound,
    server::{
        FRONTS, Front, Server, Settings,
        Wrapper::{self, AtMostOnce, Repeatable, Resumable},
        converted, long_lease, patient, send,
    },
};

on_each_store! {
    a_stored_response_is_replayed_under_each_wrapper
    at_most_once_runs_a_request_that_has_failed_or_crashed
    a_converted_handler_puts_each_open_key_in_doubt
    a_refusing_extractor_frees_the_key_after_a_move_to_at_most_once
    a_lost_claim_of_at_most_once_does_not_free_a_crashed_request
    nothing_runs_over_a_handler_in_doubt
    nothing_runs_over_what_a_converted_handler_has_recorded
}

/// Each of these would store requests, as after `for_account`.
fn release(keys: &Keys, front: Front, wrapper: Wrapper) -> Server {
    Server::start(Arc::clone(&keys.store), front, wrapper, |idem| long_lease(idem).store_requests())
}

/// Returns how many operations the worker of the converted route has ended, and how many calls it has made.
async fn converted_worker(keys: &Keys, front: Front) -> (usize, usize) {
    let till = Till::new();
    let engine = Engine::new(Arc::clone(&keys.store));
    let idem = Idempotency::new(engine, move |_| Scope::new(front.account()).ok()).store_requests();
    keys.end_leases().await;
    let worker = Worker::new(&keys.store).route(
        "POST /pay",
        &idem.resumable(converted).reads_headers([]),
        till.clone(),
    );
    (worker.pass().await.unwrap().settled, till.runs())
}

async fn a_stored_response_is_replayed_under_each_wrapper(keys: Keys) {
    for front in FRONTS {
        let releases = [Repeatable, AtMostOnce, Resumable].map(|wrapper| release(&keys, front, wrapper));
        for (key, first) in ["a", "b", "c"].into_iter().zip(&releases) {
            let response = first.client.pay(key, "201").await;
            assert!(response.starts_with("201 "), "{front:?}: {response}");
            for later in &releases {
                assert_eq!(later.client.pay(key, "202").await, response, "{front:?}");
            }
        }
        assert_eq!(releases.map(|it| it.till.runs()), [1; 3]);
    }
}

async fn at_most_once_runs_a_request_that_has_failed_or_crashed(keys: Keys) {
    for front in FRONTS {
        assert_eq!(release(&keys, front, Repeatable).client.pay("failed", "500").await, "500 run 1");
        crash(&keys, front, Repeatable, "crashed").await;
        for key in ["failed", "crashed"] {
            let Server { client, .. } = &release(&keys, front, AtMostOnce);
            assert_eq!(client.pay_more(key).await, "422 mismatch");
            assert!(client.cancel(key).await.starts_with("409 "));
            assert_eq!(client.pay(key, "201").await, "201 run 1", "{front:?} {key}");
        }
    }
}

async fn a_converted_handler_puts_each_open_key_in_doubt(keys: Keys) {
    for front in FRONTS {
        assert_eq!(release(&keys, front, Repeatable).client.pay("failed", "500").await, "500 run 1");
        assert_eq!(release(&keys, front, Repeatable).client.pay("answered", "303").await, "303 run 1");
        crash(&keys, front, Repeatable, "crashed").await;
        let Server { client, till, .. } = &release(&keys, front, Resumable);
        for key in ["failed", "answered", "crashed"] {
            assert_eq!(client.pay(key, "").await, "503 outcome-unknown", "{front:?} {key}");
            assert_eq!(client.pay(key, "").await, "409 in-doubt", "{front:?} {key}");
        }
        assert_eq!((converted_worker(&keys, front).await, till.runs()), ((0, 0), 0), "{front:?}");
    }
    assert_eq!(keys.waiting().await, 9, "operators see them");
}

async fn a_refusing_extractor_frees_the_key_after_a_move_to_at_most_once(keys: Keys) {
    // To a layer, a refusal is a response like any other.
    for front in [Front::Axum, Front::Actix] {
        let refused = async |wrapper| {
            let Server { client, .. } = &release(&keys, front, wrapper);
            assert!(send(client.payment("k", "201").body("-1")).await.starts_with('4'));
            client.status("k").await
        };
        let mishaps = Mishaps::after_writes(&keys, if keys.store.takes_start_records() { 1 } else { 2 });
        let crashing = Server::start(mishaps.hooked(), front, Repeatable, patient);
        tokio::spawn(send(crashing.client.payment("k", "201").body("-1")));
        mishaps.stops().await;
        keys.end_leases().await;
        assert_eq!(refused(Repeatable).await, "200 needs_retry");
        assert_ne!(refused(AtMostOnce).await, "200 needs_retry");
        assert_eq!(release(&keys, front, AtMostOnce).client.pay_more("k").await, "201 run 1");
    }
}

async fn a_lost_claim_of_at_most_once_does_not_free_a_crashed_request(keys: Keys) {
    crash(&keys, Front::Axum, Repeatable, "k").await;
    let mishaps = Mishaps::none(&keys);
    let hasty: Settings =
        |idem| idem.policy(Policy::default().lease(LEASE).settle_within(Duration::from_secs(1)));
    let server = Server::start(mishaps.hooked(), Front::Axum, AtMostOnce, hasty);
    // The claim carries a start record only once the route's extractors have passed.
    server.client.pay("earlier", "201").await;
    mishaps.lose_replies(true);
    assert!(server.client.pay("k", "201").await.starts_with("503 "));
    mishaps.lose_replies(false);
    server.engine.drain(LEASE).await;
    keys.end_leases().await;
    keys.work().await;
    assert_bound(&keys, Front::Axum, "k").await;
}

async fn nothing_runs_over_a_handler_in_doubt(keys: Keys) {
    for front in FRONTS {
        assert_eq!(release(&keys, front, AtMostOnce).client.pay("failed", "500").await, "500 run 1");
        crash(&keys, front, AtMostOnce, "crashed").await;
        crash(&keys, front, Repeatable, "moved").await;
        crash(&keys, front, AtMostOnce, "moved").await;
        assert_eq!(keys.work().await.settled, 0);
        let Server { client, till, .. } = &release(&keys, front, Repeatable);
        for key in ["failed", "crashed", "moved"] {
            assert_eq!(client.pay(key, "201").await, "409 in-doubt", "{front:?} {key}");
        }
        assert_eq!(till.runs(), 0);
    }
}

async fn nothing_runs_over_what_a_converted_handler_has_recorded(keys: Keys) {
    for front in FRONTS {
        for end in ["value", "call", "result"] {
            assert!(release(&keys, front, Resumable).client.pay(end, end).await.starts_with('5'));
            let Server { client, till, .. } = &release(&keys, front, Repeatable);
            for _retry in 0..2 {
                assert_eq!(client.pay(end, "201").await, "500 misconfigured", "{front:?} {end}");
                keys.end_leases().await;
                assert_eq!(keys.work().await.settled, 0);
            }
            assert_eq!(till.runs(), 0);
        }
        // The converted handler is back. It repeats the open call, and books the other.
        assert_eq!(converted_worker(&keys, front).await, (2, 1), "{front:?}");
        for end in ["value", "call", "result"] {
            assert_eq!(release(&keys, front, Resumable).client.pay(end, "").await, "201 converted");
        }
    }
}
