//! The gallery: mistakes around the handler, in keys, layers and workers.

use std::assert_matches;

use axum::{Router, extract::State, middleware::map_response, response::Response, routing::post};
use http::{HeaderMap, HeaderName, StatusCode};
use idem::{
    Fingerprint, Idempotency, KeyId, Operation, Policy, Scope, StoredResponse,
    engine::Answer,
    store::{Key, OperationId},
    testing::{Harness as _, MemoryHarness, Provider, Trial, crash_test},
    worker::Worker,
};

use crate::rig::{self, Checked, app, charge, end, exhibit, memory, pay, pays_once, request};

fn shop(headers: &HeaderMap) -> &str {
    headers.get("x-shop").map_or("own", |shop| shop.to_str().unwrap())
}

/// Pays from the account in a header. The route is `payouts`, and the worker finishes `finished`.
async fn pay_from_shop(
    trial: &Trial<MemoryHarness>,
    mut idem: Idempotency,
    is_stored: bool,
    finished: &str,
) -> Checked {
    async fn payout(mut op: Operation, State(bank): State<Provider>, headers: HeaderMap) -> rig::Answer {
        pay(&mut op, "payout", &bank, shop(&headers)).await?;
        end(op, 201).await
    }
    if is_stored {
        idem = idem.fingerprint_header(HeaderName::from_static("x-shop"));
    }
    let of_worker = idem.clone().completable(finished).resumable(payout).reads_headers([]);
    let (handler, bank) = (idem.completable("payouts").resumable(payout), trial.provider("bank"));
    trial.worker(Worker::new(&trial.harness().store()).route("POST /", &of_worker, bank.clone()));
    let app: Router = Router::new().route("/", post(handler)).with_state(bank.clone());
    let mut request = request("{}");
    request.headers_mut().insert("x-shop", "seven".parse()?);
    assert_eq!(trial.send(&app, &request).await.status(), 201);
    assert_eq!(bank.ledger(), ["seven"], "the account");
    Ok(())
}

#[tokio::test]
async fn a_scope_from_a_header_that_the_worker_does_not_get() {
    let story = "killed after the claim; the worker cannot finish the operation: …another scope";
    exhibit(memory, story, async |trial, is_wrong| {
        let id = |shop: &str| ["own", "seven"].iter().position(|known| *known == shop);
        let idem =
            Idempotency::new(trial.engine(), move |request| Scope::new(id(shop(&request.headers))?).ok())
                .store_requests();
        pay_from_shop(trial, idem, !is_wrong, "payouts").await
    })
    .await;
}

#[tokio::test]
async fn a_header_whose_text_is_in_the_scope_is_no_mistake() {
    crash_test(memory().await, async |trial| {
        let idem = Idempotency::new(trial.engine(), |request| Scope::new(shop(&request.headers)).ok())
            .store_requests();
        pay_from_shop(trial, idem, false, "payouts").await
    })
    .await;
}

#[tokio::test]
async fn an_input_from_a_header_that_the_worker_does_not_get() {
    let story = r#"killed after the claim; the worker took over; …the account…left: ["own"]"#;
    exhibit(memory, story, async |trial, is_wrong| {
        pay_from_shop(trial, rig::idem(trial), !is_wrong, "payouts").await
    })
    .await;
}

#[tokio::test]
async fn a_worker_for_another_route() {
    exhibit(memory, "the worker took up the stored request in none of", async |trial, is_wrong| {
        pay_from_shop(trial, rig::idem(trial), true, if is_wrong { "payout" } else { "payouts" }).await
    })
    .await;
}

/// The router has the handler at `/shows/{show}`, and the worker gets it under `route`.
async fn buy_a_ticket(trial: &Trial<MemoryHarness>, idem: Idempotency, route: &str) -> Checked {
    let bank = trial.provider("bank");
    let handler = idem.resumable(move |op| charge(op, bank));
    trial.worker(Worker::new(&trial.harness().store()).route(route, &handler, ()));
    let mut request = request("{}");
    *request.uri_mut() = "/shows/7".parse()?;
    trial.send(&Router::new().route("/shows/{show}", post(handler)), &request).await;
    Ok(())
}

#[tokio::test]
async fn a_mistyped_pattern_is_shown_beside_the_stored_one() {
    let story = r#"…stored as "POST /shows/{show}"…the worker has ["POST /shows/{id}"]"#;
    exhibit(memory, story, async |trial, is_wrong| {
        let route = if is_wrong { "POST /shows/{id}" } else { "POST /shows/{show}" };
        buy_a_ticket(trial, rig::idem(trial).store_requests(), route).await
    })
    .await;
}

#[tokio::test]
async fn a_worker_for_a_handler_that_stores_no_requests() {
    exhibit(memory, r#"…"POST /shows/{show}"…`never_finished`"#, async |trial, is_wrong| {
        let idem = if is_wrong { rig::idem(trial).never_finished() } else { rig::idem(trial) };
        buy_a_ticket(trial, idem, "POST /shows/{show}").await
    })
    .await;
}

#[tokio::test]
async fn a_layer_that_turns_errors_into_definite_answers() {
    for wrong in [StatusCode::BAD_REQUEST, StatusCode::OK] {
        let story = format!("the call…was refused; the client got a definite {}…still open", wrong.as_u16());
        exhibit(memory, &story, async |trial, is_wrong| {
            let layer = map_response(move |mut response: Response| async move {
                if response.status().is_server_error() {
                    *response.status_mut() = if is_wrong { wrong } else { StatusCode::BAD_GATEWAY };
                }
                response
            });
            pays_once(trial, &app(trial, &trial.provider("bank"), charge).layer(layer)).await
        })
        .await;
    }
}

#[tokio::test]
async fn a_layer_that_writes_an_id_into_each_body() {
    exhibit(
        memory,
        "without a fault; the replay differs from the first response",
        async |trial, is_wrong| {
            let layer = map_response(move |mut response: Response| async move {
                let id = OperationId::random().to_string();
                if is_wrong {
                    *response.body_mut() = id.into();
                } else {
                    response.headers_mut().insert("request-id", id.parse().unwrap());
                }
                response
            });
            pays_once(trial, &app(trial, &trial.provider("bank"), charge).layer(layer)).await
        },
    )
    .await;
}

/// A consumer whose key or fingerprint may contain the tag of the delivery.
async fn consume(trial: &Trial<MemoryHarness>, tag_in_key: bool, tag_in_fingerprint: bool) -> Checked {
    let (engine, policy, scope) = (trial.engine(), Policy::default(), Scope::new("payouts")?);
    let name = |is_tag| if is_tag { OperationId::random().to_string() } else { "message-1".to_owned() };
    let deliver = || {
        let id = KeyId::new(scope.clone(), Key::digest(name(tag_in_key)));
        let same = Fingerprint::of("payouts").body(name(tag_in_fingerprint).as_bytes()).finish();
        let bank = trial.provider("bank");
        engine.run(id, same, &policy, async move |mut op: Operation| {
            let paid = pay(&mut op, "payout", &bank, "5 EUR").await?;
            op.complete(StoredResponse::json(200, &paid)?).await
        })
    };
    trial.run_once(deliver).await;
    assert_matches!(trial.run(deliver).await?, Answer::Executed(_) | Answer::Replayed(_));
    assert_eq!(trial.provider("bank").ledger(), ["5 EUR"]);
    Ok(())
}

#[tokio::test]
async fn a_key_from_the_tag_of_a_delivery() {
    let story = "without a fault; the same request came under another key or scope";
    exhibit(memory, story, async |trial, is_wrong| consume(trial, is_wrong, false).await).await;
}

#[tokio::test]
async fn a_fingerprint_with_the_tag_of_a_delivery() {
    let story = "without a fault; the same request had another fingerprint";
    exhibit(memory, story, async |trial, is_wrong| consume(trial, false, is_wrong).await).await;
}

#[tokio::test]
async fn the_retention_is_30_days_unless_a_policy_sets_one() {
    use std::time::Duration;

    use idem::{Engine, Idempotency, Policy, Scope, testing::Harness as _};
    use tower::ServiceExt as _;

    let day = Duration::from_hours(24);
    let short_lease = Policy::default().lease(Duration::from_secs(30));
    for (is_recommended, policy, replayed) in [
        (true, short_lease.clone(), "true"),
        (true, short_lease.clone().retention(day), "false"),
        (false, short_lease, "true"),
    ] {
        let harness = memory().await;
        let (engine, scope) = (Engine::new(harness.store()), |_: &_| Scope::new(42).ok());
        let idem = if is_recommended {
            Idempotency::recommended(engine, scope)
        } else {
            Idempotency::new(engine, scope)
        };
        let app: Router = Router::new().route("/", post(idem.policy(policy).at_most_once(async || "paid")));
        app.clone().oneshot(request("")).await.unwrap();
        harness.elapse(29 * day).await;
        assert_eq!(app.oneshot(request("")).await.unwrap().headers()["idempotent-replayed"], replayed);
    }
}
