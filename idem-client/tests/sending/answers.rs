//! The client's reaction to each answer.

use std::{assert_matches, time::Duration};

use http::{Request, StatusCode, Uri};
use idem_client::{Budget, Doubt, ErrorKind, Host, Retry, Sent, retry::Failed};
use tokio::time::Instant;

use crate::{
    Rig, SECOND, draft,
    wire::{
        DONE,
        Reply::{After, Answer, Fails},
    },
};

const HTML: &[(&str, &str)] = &[("content-type", "text/html; charset=utf-8")];
const BUSY: &str = r#"{"type":"urn:idem:problem:in-progress"}"#;

#[tokio::test(start_paused = true)]
async fn one_key_and_the_same_bytes_in_every_attempt() {
    let rig = Rig::new().await;
    rig.wire.will([
        Fails(Failed::NotSent),
        Fails(Failed::Broken),
        Answer(503, &[], ""),
        Answer(425, &[], ""),
    ]);
    assert_eq!(rig.answer().await, 201);
    let calls = rig.wire.calls();
    assert_eq!((calls.len(), rig.wire.keys().len()), (5, 1));
    for call in &calls {
        assert_eq!(call.request.method(), "POST");
        assert_eq!(call.request.uri(), "https://shop.example/charges");
        assert_eq!(call.request.headers(), calls[0].request.headers());
        assert_eq!(call.request.body(), r#"{"amount":1000}"#);
    }
}

#[tokio::test(start_paused = true)]
async fn the_server_says_when_in_seconds_or_by_date() {
    const DATE: &str = "Sun, 06 Nov 1994 08:49:37 GMT";
    let rig = Rig::new().await;
    rig.wire.will([
        Answer(429, &[("retry-after", "30")], ""),
        Answer(429, &[("date", "Sun, 06 Nov 1994 08:49:17 GMT"), ("retry-after", DATE)], ""),
        Answer(429, &[("retry-after", "whenever")], ""),
    ]);
    assert_eq!(rig.answer().await, 201);
    let pauses = rig.wire.pauses();
    assert!(pauses[0] >= 30 * SECOND && pauses[0] < 31 * SECOND, "{pauses:?}");
    assert!(pauses[1] >= 20 * SECOND && pauses[1] < 21 * SECOND, "{pauses:?}");
    assert!(pauses[2] < 2 * SECOND, "{pauses:?}");
}

#[tokio::test(start_paused = true)]
async fn a_retry_after_of_a_year_ends_the_call_at_once() {
    let rig = Rig::new().await;
    rig.wire.will([Answer(429, &[("retry-after", "31536000")], "")]);
    let begun = Instant::now();
    assert_eq!(rig.unknown().await.doubt(), Some(Doubt::Time));
    assert!(begun.elapsed() < SECOND);
    assert_eq!(rig.answer().await, 201, "the caller decides to call again");
    assert_eq!(rig.wire.keys().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_operation_in_progress_is_waited_for() {
    let rig = Rig::new().await.with(|client| client.retry(Retry::default().failures(1)));
    rig.wire.will(vec![Answer(409, &[("retry-after", "20")], BUSY); 5]);
    assert_eq!(rig.answer().await, 201);
    assert_eq!(rig.wire.calls().len(), 6);
}

#[tokio::test(start_paused = true)]
async fn a_login_or_an_ingress_after_a_lost_answer_ends_nothing() {
    let rig = Rig::new().await;
    rig.wire.will([
        Fails(Failed::Broken),
        Answer(401, &[], "log in"),
        Answer(404, HTML, "default backend"),
        Answer(302, &[("location", "https://login.example/")], ""),
        Answer(200, HTML, "<h1>Log in</h1>"),
    ]);
    // A redirect or a page with 200 may be the server's own, so the caller decides about the next attempt.
    for status in [StatusCode::FOUND, StatusCode::OK] {
        assert_eq!(rig.unknown().await.doubt(), Some(Doubt::Intercepted(status)));
    }
    assert_eq!(rig.answer().await, 201);
    assert_eq!((rig.wire.calls().len(), rig.wire.keys().len()), (6, 1));

    let rig = Rig::new().await;
    rig.wire.will([Fails(Failed::Broken)].into_iter().chain(vec![Answer(401, &[], "log in"); 9]));
    let unknown = rig.unknown().await;
    assert_eq!(
        unknown.doubt(),
        Some(Doubt::Intercepted(StatusCode::UNAUTHORIZED)),
        "the owner learns the reason"
    );
}

/// A server that ignores keys would do the work with each attempt.
#[tokio::test(start_paused = true)]
async fn a_success_without_a_mark_ends_the_call_and_names_the_rules() {
    for lost in [false, true] {
        let rig = Rig::new().await;
        rig.wire.will(lost.then_some(Fails(Failed::Broken)));
        rig.wire.will([Answer(200, &[], "{}")]);
        let doubt = rig.unknown().await.doubt().expect("a reason");
        assert_eq!((doubt, rig.wire.calls().len()), (Doubt::Unmarked, 1 + usize::from(lost)));
        assert!(doubt.to_string().contains("`Host`"), "{doubt}");
        assert!(rig.unknown().await.needs_look_up(), "nothing more is sent");
        rig.client.resume(|_, sent| assert_matches!(sent, Ok(Sent::Unknown(_)))).await.expect("listed");
        assert_eq!(rig.wire.calls().len(), 1 + usize::from(lost));
    }
}

#[tokio::test(start_paused = true)]
async fn new_rules_do_not_change_a_key_that_was_sent() {
    let rig = Rig::new().await;
    rig.wire.will([Answer(201, &[], "charged, without a mark")]);
    assert_eq!(rig.unknown().await.doubt(), Some(Doubt::Unmarked));
    let rig = rig.with(|client| client.host_at("https://SHOP.example:443/", Host::stripe()));
    rig.wire.will([Answer(201, &[], "charged")]);
    assert_eq!(rig.answer().await, 201);
    assert_eq!((rig.wire.calls().len(), rig.wire.keys().len()), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_conflict_after_a_lost_answer_is_looked_up_where_servers_do_not_repeat_answers() {
    let rig = Rig::new().await.with(|client| client.host(Host::done_on_conflict()));
    rig.wire.will([Fails(Failed::Broken), Answer(409, &[], "done before")]);
    let unknown = rig.unknown().await;
    assert!(unknown.needs_look_up() && unknown.doubt() == Some(Doubt::DoneBefore));
}

#[tokio::test(start_paused = true)]
async fn an_answer_of_a_login_is_no_answer_for_the_order() {
    for (status, headers) in [(401, &[][..]), (407, &[]), (403, &[]), (404, &[]), (302, &[]), (200, HTML)] {
        let rig = Rig::new().await;
        rig.wire.will([Answer(status, headers, "log in")]);
        let unknown = rig.unknown().await;
        let status = StatusCode::from_u16(status).expect("a status");
        assert_eq!(unknown.doubt(), Some(Doubt::Intercepted(status)), "and the caller learns it at once");
        assert_eq!(rig.answer().await, 201, "with fresh credentials");
        assert_eq!((rig.wire.calls().len(), rig.wire.keys().len()), (2, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_with_a_final_answer_is_sent_once() {
    for status in [200, 302, 400, 401, 402, 404, 409, 410, 422] {
        let rig = Rig::new().await;
        rig.wire.will([Answer(status, DONE, "final")]);
        assert_eq!(rig.answer().await, status);
        assert_eq!(rig.answer().await, status, "the journal gives the same answer");
        assert_eq!(rig.wire.calls().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_that_the_caller_has_already_is_used() {
    let rig = Rig::new().await;
    let charge =
        || Request::post("https://shop.example/charges").header("idempotency-key", "\"order-42\"").body("");
    for _ in 0..2 {
        let intent = rig.client.record("a", charge().expect("a request")).await.expect("recorded");
        assert_matches!(rig.client.send(intent).await, Ok(Sent::Answered(_)));
    }
    assert_eq!(rig.wire.keys().into_iter().collect::<Vec<_>>(), ["\"order-42\""]);

    let rig = Rig::new().await.with(|client| {
        client.each_attempt(7, |request| {
            request.headers_mut().insert("idempotency-key", "order-42".parse()?);
            Ok(())
        })
    });
    let error = rig.client.send(rig.charge().await).await.expect_err("it would not be the recorded one");
    assert_eq!((error.kind(), rig.wire.calls().len()), (ErrorKind::Unsendable, 0));
}

#[tokio::test(start_paused = true)]
async fn a_server_with_a_new_address_gets_the_old_keys() {
    let rig = Rig::new().await;
    rig.wire.will(vec![Fails(Failed::Broken); 10]);
    let key = rig.unknown().await.key().clone();
    let rig = rig.with(|client| {
        let (old, new) = ("https://shop.example", "https://pay.example:8443");
        client.moved(Uri::from_static(old), Uri::from_static(new))
    });
    let charge = Request::post("https://pay.example:8443/charges").header("content-type", "application/json");
    let charge = charge.body(r#"{"amount":1000}"#).expect("a request");
    let intent = rig.client.record("charge order 42", charge).await.expect("the same order");
    assert_eq!(*intent.key(), key);
    assert_eq!(rig.answer().await, 201, "code that still has the old address means the same order");
    assert_eq!(rig.wire.calls().last().expect("a call").request.uri(), "https://pay.example:8443/charges");
    assert_eq!(rig.wire.keys().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_reused_key_is_an_error_that_shows_what_the_server_said() {
    let rig = Rig::new().await;
    rig.wire.will([Answer(422, &[], r#"{"type":"urn:idem:problem:mismatch"}"#)]);
    for _ in 0..2 {
        let error = rig.client.send(rig.charge().await).await.expect_err("a bug");
        assert_eq!(error.kind(), ErrorKind::KeyReused);
        assert_eq!(error.answer().expect("it is kept").status(), 422);
    }
    assert_eq!(rig.wire.calls().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn attempts_and_time_are_bounded() {
    let rig = Rig::new().await.with(|client| client.retry(Retry::default().failures(4)));
    rig.wire.will(vec![Fails(Failed::Broken); 4]);
    assert_eq!(rig.unknown().await.doubt(), Some(Doubt::Attempts));
    assert_eq!(rig.wire.calls().len(), 4);

    let rig = Rig::new().await.with(|client| client.retry(Retry::default().within(100 * SECOND)));
    // The request is carried out, but the answer always comes too late.
    rig.wire.will(vec![After(Duration::from_hours(1), 201); 9]);
    let begun = Instant::now();
    assert_eq!(rig.unknown().await.doubt(), Some(Doubt::Time));
    // The last attempt began in time, so it is not interrupted.
    assert!(begun.elapsed() >= 70 * SECOND && begun.elapsed() <= 130 * SECOND, "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn after_a_408_the_connection_is_a_new_one() {
    let rig = Rig::new().await;
    rig.wire.will([Answer(503, &[], ""), Answer(408, &[], ""), Answer(503, &[], "")]);
    assert_eq!(rig.answer().await, 201);
    let fresh: Vec<_> = rig.wire.calls().iter().map(|call| call.is_fresh).collect();
    assert_eq!(fresh, [false, false, true, false]);
}

#[tokio::test(start_paused = true)]
async fn a_redirect_is_followed_on_the_same_server_only() {
    let rig = Rig::new().await;
    rig.wire.will([Answer(308, &[("location", "/v2/charges")], "")]);
    assert_eq!(rig.answer().await, 201);
    let calls = rig.wire.calls();
    assert_eq!(calls[1].request.uri(), "https://shop.example/v2/charges");
    assert_eq!(
        (calls[1].request.method(), calls[1].request.body()),
        (calls[0].request.method(), calls[0].request.body())
    );
    assert_eq!(rig.wire.keys().len(), 1);

    let rig = Rig::new().await;
    rig.wire.will([Answer(308, &[("location", "https://evil.example/charges")], "")]);
    assert_eq!(rig.unknown().await.doubt(), Some(Doubt::Intercepted(StatusCode::PERMANENT_REDIRECT)));
    assert_eq!(rig.wire.calls().len(), 1);

    let rig = Rig::new().await;
    rig.wire.will(vec![Answer(307, &[("location", "/charges")], ""); 20]);
    let doubt = Some(Doubt::Intercepted(StatusCode::TEMPORARY_REDIRECT));
    assert_eq!(rig.unknown().await.doubt(), doubt, "a loop ends");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_only_retries_stops_retrying() {
    let rig = Rig::new().await.with(|client| client.budget(Budget::new(3)));
    rig.wire.will(vec![Fails(Failed::Broken); 5]);
    assert_eq!(rig.unknown().await.doubt(), Some(Doubt::Budget));
    assert_eq!(rig.wire.calls().len(), 4);
    assert_eq!(rig.unknown().await.doubt(), Some(Doubt::Budget));
    assert_eq!(rig.wire.calls().len(), 5, "each call makes one attempt");
    assert_eq!(rig.answer().await, 201);
}

#[tokio::test(start_paused = true)]
async fn each_server_gets_the_key_as_it_reads_it() {
    let bare = Host::stripe().key_header("x-key".parse().expect("a name"));
    let rig = Rig::new().await.with(|client| client.host_at("SHOP.example", bare));
    let intent = rig.charge().await;
    let key = intent.key().as_str().to_owned();
    assert_matches!(rig.client.send(intent).await, Ok(Sent::Answered(_)));
    assert_eq!(rig.wire.calls()[0].request.headers()["x-key"], key);

    let rig = Rig::new().await;
    let intent = rig.charge().await;
    let key = format!("\"{}\"", intent.key().as_str());
    assert_matches!(rig.client.send(intent).await, Ok(Sent::Answered(_)));
    assert_eq!(rig.wire.calls()[0].request.headers()["idempotency-key"], key);
}

#[tokio::test(start_paused = true)]
async fn the_server_is_told_the_number_of_the_attempt_if_it_wants_to_know() {
    let rig = Rig::new().await.with(|client| client.host(Host::idem().attempt_header(true)));
    // The last two may have done something, and the others did not.
    rig.wire.will([
        Fails(Failed::NotSent),
        Answer(429, &[], ""),
        Answer(503, &[], r#"{"type":"urn:idem:problem:store-unavailable"}"#),
        Answer(503, &[], r#"{"type":"urn:idem:problem:not-done"}"#),
        Answer(503, &[("retry-after", "60")], ""),
    ]);
    assert_eq!(rig.answer().await, 201);
    let calls = rig.wire.calls();
    let attempts: Vec<_> = calls.iter().map(|call| &call.request.headers()["idempotency-attempt"]).collect();
    assert_eq!(attempts, ["1", "1", "1", "1", "2", "3"]);
}

#[tokio::test(start_paused = true)]
async fn each_operation_has_a_key_of_its_own() {
    let rig = Rig::new().await;
    for name in ["charge order 1", "charge order 2"] {
        let intent = rig.client.record(name, draft()).await.expect("recorded");
        assert_matches!(rig.client.clone().send(intent).await, Ok(Sent::Answered(_)));
    }
    assert_eq!(rig.wire.keys().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_is_cut_off_is_none() {
    const JSON: (&str, &str) = ("content-type", "application/json; charset=utf-8");
    const MARK: (&str, &str) = DONE[0];
    for (headers, body, calls) in [
        (&[MARK, ("content-length", "17")][..], "ch_1 is pai", 2),
        (&[MARK, ("content-length", "17")], "", 2),
        (&[MARK, JSON], r#"{"id":"ch_1"#, 2),
        (&[MARK, JSON], r#"{"id":"ch_1"}"#, 1),
        (&[MARK, JSON], "no JSON at all", 1),
        (&[MARK, JSON, ("content-length", "1")], "{", 1),
    ] {
        let rig = Rig::new().await;
        rig.wire.will([Answer(201, headers, body), Answer(201, DONE, "whole")]);
        assert_eq!((rig.answer().await, rig.wire.calls().len()), (201, calls), "{body}");
        assert_eq!(rig.wire.keys().len(), 1);
    }
}
