//! Tests of duplicates that wait for the answer of the request in progress.

use std::time::Duration;

use axum::{Extension, Router, http::StatusCode};
use futures_util::future::join_all;
use idem_core::{Effect, Engine, Operation, StoredResponse};
use idem_http::{Problem, Reply};
use tokio::time::{Instant, timeout};

use crate::bench::{Bench, Caller, charges, keyed, send, status, work_for};

const SECOND: Duration = Duration::from_secs(1);

/// A charge that takes two seconds.
async fn slow_charge(bench: Bench) -> (StatusCode, String) {
    let run = bench.run();
    work_for(2 * SECOND).await;
    (status(201), run.to_string())
}

fn at_most_once(bench: Bench) -> Router {
    charges(bench.idem().at_most_once(move || slow_charge(bench)))
}

fn resumable(bench: Bench) -> Router {
    charges(bench.idem().resumable(move |_: Operation| slow_charge(bench)))
}

#[tokio::test(start_paused = true)]
async fn fifty_requests_at_once_are_fifty_times_201() {
    for app_of in [at_most_once, resumable] {
        let bench = Bench::new();
        let apps = [bench.clone(), bench.other_process()].map(app_of);
        let answers = join_all((0..50).map(|n| send(&apps[n % 2], keyed("k")))).await;
        assert!(answers.iter().all(|got| (got.status, got.text()) == (201, "1")), "{answers:?}");
        assert_eq!(answers.iter().filter(|got| got.marker() == Some("false")).count(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_after_a_lost_connection_is_answered_within_a_second_of_the_end() {
    for app_of in [at_most_once, resumable] {
        for process in [Bench::clone, Bench::other_process] {
            let bench = Bench::new();
            let begun = Instant::now();
            let lost = timeout(SECOND, send(&app_of(bench.clone()), keyed("k"))).await;
            assert!(lost.is_err(), "the connection is lost");
            let got = send(&app_of(process(&bench)), keyed("k")).await;
            assert_eq!((got.status, got.text(), got.marker()), (201, "1", Some("true")));
            assert!(begun.elapsed() <= 3 * SECOND, "{:?}", begun.elapsed());
        }
    }
}

/// A group of duplicates passes its response on without the store, so no test of a store covers this.
#[tokio::test(start_paused = true)]
async fn an_equal_request_of_another_account_does_not_join_the_duplicates() {
    // Bo comes just before Anna's run ends, or so early that he has a run and a duplicate of his own by then.
    for bo_comes in [Duration::from_millis(2999), SECOND] {
        let bench = Bench::new();
        let counted = bench.clone();
        let charge = async move |Extension(Caller(caller)): Extension<Caller>| {
            counted.run();
            work_for(3 * SECOND).await;
            format!("receipt of {caller}")
        };
        let app = charges(bench.idem().at_most_once(charge));
        let send_as = async |caller| {
            let mut request = keyed("order-1001");
            request.extensions_mut().insert(Caller(caller));
            send(&app, request).await.text().to_owned()
        };
        let of_anna = join_all(["anna"; 2].map(send_as));
        let of_bo = async {
            work_for(bo_comes).await;
            join_all(["bo"; 2].map(send_as)).await
        };
        let (of_anna, of_bo) = tokio::join!(of_anna, of_bo);
        assert_eq!(of_bo, ["receipt of bo"; 2]);
        assert_eq!(of_anna, ["receipt of anna"; 2]);
        assert_eq!(bench.runs(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_request_waits_for_a_place_and_a_stored_answer_needs_none() {
    let mut bench = Bench::new();
    bench.engine = Engine::new(bench.store.clone()).max_running(1);
    let app = at_most_once(bench);
    assert_eq!(send(&app, keyed("done")).await.status, 201);
    let (hanging, (replay, new)) = tokio::join!(send(&app, keyed("hanging")), async {
        work_for(SECOND).await;
        let begun = Instant::now();
        let replay = send(&app, keyed("done")).await;
        assert_eq!(begun.elapsed(), Duration::ZERO);
        (replay, send(&app, keyed("new")).await)
    });
    assert_eq!((hanging.status, replay.marker(), new.status), (201, Some("true"), 201));
}

/// The owner has charged and ended without an answer. One duplicate takes over. The others may not read "Nothing was done".
#[tokio::test(start_paused = true)]
async fn no_duplicate_is_told_that_nothing_was_done() {
    let bench = Bench::new();
    let counted = bench.clone();
    let app = charges(bench.idem().resumable(async move |mut op: Operation| {
        let charge: u64 = op.effect("charge", Effect::repeatable(), async |_| Ok(7)).await?;
        work_for(Duration::from_secs(2)).await;
        if counted.run() == 1 {
            return Err(Problem::new(StatusCode::BAD_GATEWAY, "The mail server did not answer"));
        }
        Ok(Reply::from(op.complete(StoredResponse::json(201, &charge)?).await?))
    }));
    let told = tokio::join!(send(&app, keyed("k")), send(&app, keyed("k")), send(&app, keyed("k")));
    let mut told = [told.0, told.1, told.2].map(|got| (got.status, got.text().contains("Nothing was done")));
    told.sort_unstable();
    assert_eq!(told, [(201, false), (502, false), (503, false)]);
}
