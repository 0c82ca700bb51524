//! The crash tests themselves: they reach every point, and never pass without a test.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use axum::{Json, Router, extract::State, routing::post};
use idem::{
    Effect, Engine, Idempotency, Problem, Scope,
    testing::{Harness as _, Provider, crash_test},
};

use crate::rig::{app, charge, end, idem, memory, pay, pays_once, rejected, request};

fn plain(idem: &Idempotency, bank: Provider) -> Router {
    let handler = async |State(bank): State<Provider>, Json(amount): Json<u32>| {
        Ok::<_, Problem>(bank.call("", amount).await?)
    };
    Router::new().route("/", post(idem.at_most_once(handler))).with_state(bank.without_keys())
}

#[tokio::test]
async fn a_request_that_reaches_no_handler_under_a_key_fails() {
    for mistake in ["route", "key", "engine", "body"] {
        let story = if mistake == "body" { "no retry can finish" } else { "the request claimed no key" };
        rejected(memory().await, &format!("without a fault; {story}"), async |trial| {
            let (mut idem, mut request) = (idem(trial), request("5"));
            match mistake {
                "route" => *request.uri_mut() = "/other".parse()?,
                "key" => drop(request.headers_mut().remove("idempotency-key")),
                "engine" => {
                    idem = Idempotency::new(Engine::new(trial.harness().store()), |_| Scope::new(1).ok())
                        .store_requests();
                }
                _ => request.body_mut().clear(),
            }
            trial.send(&plain(&idem, trial.provider("bank")), &request).await;
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_trial_finishes_exactly_one_request() {
    let (none, more) = ("…the test finished no request", "…a trial follows one request");
    for (begun, finished, story) in [(0, 0, none), (1, 0, none), (2, 1, more), (0, 2, more)] {
        rejected(memory().await, story, async |trial| {
            let app = app(trial, &trial.provider("bank"), charge);
            for _ in 0..begun {
                trial.send_once(&app, &request("{}")).await;
            }
            for _ in 0..finished {
                pays_once(trial, &app).await?;
            }
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn state_that_hides_a_point_from_later_trials_fails() {
    let runs = Arc::new(AtomicUsize::new(0));
    rejected(memory().await, "…the request did less than in the first trial", async |trial| {
        let app = app(trial, &(trial.provider("bank"), Arc::clone(&runs)), async |op, (bank, runs)| {
            if runs.fetch_add(1, SeqCst) == 0 { charge(op, bank).await } else { end(op, 201).await }
        });
        trial.send(&app, &request("{}")).await;
        Ok(())
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_hangs_has_a_story() {
    rejected(memory().await, "without a fault; the request did not end within 60s", async |trial| {
        pays_once(trial, &app(trial, &(), |_, ()| pending())).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn each_point_gets_its_faults_and_a_killed_handler_sees_no_error() {
    for _ in 0..20 {
        let errors = Arc::new(AtomicUsize::new(0));
        let faults = crash_test(memory().await, async |trial| {
            let app =
                app(trial, &(trial.provider("bank"), Arc::clone(&errors)), async |op, (bank, errors)| {
                    charge(op, bank).await.inspect_err(|_| _ = errors.fetch_add(1, SeqCst))
                });
            pays_once(trial, &app).await
        })
        .await;
        // Two kills and a hang-up at each of five points, two errors of the call, and two duplicates.
        assert_eq!((faults, errors.load(SeqCst)), (5 * 3 + 2 + 2, 2));
    }
}

#[tokio::test]
async fn work_that_runs_at_most_once_may_end_in_doubt() {
    let mut doubts = 0;
    crash_test(memory().await, async |trial| {
        let answer = trial.send(&plain(&idem(trial), trial.provider("bank")), &request("5")).await;
        assert_eq!(answer.status(), if trial.is_in_doubt() { 409 } else { 200 });
        doubts += usize::from(trial.is_in_doubt());
        Ok(())
    })
    .await;
    // Four kills between the mark and the answer, and two errors of the call.
    assert_eq!(doubts, 6);
}

#[tokio::test]
async fn equal_calls_that_the_handler_means_are_no_mistake() {
    let mut most = 0;
    crash_test(memory().await, async |trial| {
        let state = (trial.provider("bank"), trial.provider("mail").without_keys().allow_repeats());
        let app = app(trial, &state, async |mut op, (bank, mail)| {
            op.effect("code", Effect::repeatable(), async |_| Ok(mail.call("", "1234").await?)).await?;
            pay(&mut op, "deposit", &bank, "5 EUR").await?;
            charge(op, bank).await
        });
        trial.send(&app, &request("{}")).await;
        assert_eq!(state.0.ledger(), ["5 EUR", "5 EUR"]);
        most = most.max(state.1.ledger().len());
        Ok(())
    })
    .await;
    assert_eq!(most, 2);
}
