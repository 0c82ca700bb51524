//! Asking for a key and cancelling it.

use std::time::Duration;

use idem_client::{Doubt, ErrorKind, Host, KeyStatus, Sent, StoredResponse, retry::Failed};
use tokio::time::advance;

use crate::{
    Rig,
    wire::Reply::{self, Answer, Fails},
};

fn state(members: &str) -> Reply {
    Answer(200, &[], format!(r#"{{"type":"urn:idem:key-status",{members}}}"#).leak())
}

async fn without_an_answer() -> Rig {
    let rig = Rig::new().await;
    rig.wire.will(vec![Fails(Failed::Broken); 10]);
    assert_eq!(rig.unknown().await.doubt(), Some(Doubt::Attempts));
    rig
}

async fn cancel(rig: &Rig, reply: Reply) -> Result<StoredResponse, Option<Doubt>> {
    rig.wire.will([reply]);
    match rig.client.cancel(rig.charge().await, "/keys").await.expect("a status") {
        Sent::Answered(answer) => Ok(answer),
        Sent::Unknown(intent) => Err(intent.doubt()),
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancel_ends_the_intent_only_with_an_outcome() {
    let done = |status| {
        format!(r#""state":"done","response":{{"status":{status},"headers":[],"body_base64":"/w=="}}"#)
    };
    for (members, expected) in [
        (r#""state":"cancelled""#.to_owned(), Ok(StoredResponse::cancelled())),
        (done(201), Ok(StoredResponse::new(201, vec![0xff]).unwrap())),
        (done(500), Err(Some(Doubt::Indeterminate(http::StatusCode::INTERNAL_SERVER_ERROR)))),
        (r#""state":"running""#.to_owned(), Err(Some(Doubt::Begun))),
        (r#""state":"running","needs_retry":true"#.to_owned(), Err(Some(Doubt::Begun))),
        (r#""state":"in_doubt""#.to_owned(), Err(Some(Doubt::Begun))),
        (r#""state":"expired""#.to_owned(), Err(Some(Doubt::DoneBefore))),
    ] {
        let rig = without_an_answer().await;
        assert_eq!(cancel(&rig, state(&members)).await, expected);
        let request = rig.wire.calls().pop().unwrap().request;
        assert_eq!(
            (request.method().as_str(), request.uri().to_string()),
            ("DELETE", "https://shop.example/keys".into())
        );
        assert!(request.body().is_empty() && !request.headers().contains_key("content-type"));
        assert_eq!(rig.wire.keys().len(), 1);
        assert_eq!(rig.restart().await.unfinished().await.len(), usize::from(expected.is_err()));
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_document_of_a_status_counts() {
    let rig = without_an_answer().await;
    let others = [Answer(404, &[], ""), Answer(200, &[], r#"{"state":"cancelled"}"#), Fails(Failed::Broken)];
    for reply in others.into_iter().chain([state(r#""state":"done""#), state(r#""state":"new""#)]) {
        rig.wire.will([reply]);
        let error = rig.client.cancel(rig.charge().await, "/keys").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unanswered);
    }
    for path in ["", "keys", "https://other.example/keys", "/a b"] {
        assert_eq!(rig.client.ask(&rig.charge().await, path).await.unwrap_err().kind(), ErrorKind::Invalid);
    }
    assert_eq!(rig.answer().await, 201);
}

#[tokio::test(start_paused = true)]
async fn a_key_that_the_server_may_have_forgotten_is_never_cancelled() {
    let rig = without_an_answer().await;
    rig.wire.will([state(r#""state":"unknown""#)]);
    assert_eq!(rig.client.ask(&rig.charge().await, "/keys").await.unwrap(), KeyStatus::Unknown);
    advance(Duration::from_hours(25)).await;
    for members in [r#""state":"unknown""#, r#""state":"cancelled""#] {
        assert_eq!(cancel(&rig, state(members)).await, Err(Some(Doubt::TooOld)));
        assert_eq!(rig.wire.calls().pop().unwrap().request.method(), "GET");
    }
}

#[tokio::test(start_paused = true)]
async fn an_expired_answer_is_never_a_refusal() {
    let body = String::from_utf8(StoredResponse::expired().body().to_vec()).unwrap().leak();
    for host in [Host::idem(), Host::draft(), Host::stripe(), Host::adyen(), Host::done_on_conflict()] {
        for headers in [&[("stripe-should-retry", "false")], &[("idempotent-replayed", "true")]] {
            let rig = Rig::new().await.with(|client| client.host(host.clone()));
            rig.wire.will([Answer(409, headers, body)]);
            assert!(rig.unknown().await.needs_look_up());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_key_may_need_a_retry() {
    let rig = without_an_answer().await;
    for (more, expected) in [("", KeyStatus::Running), (r#","needs_retry":true"#, KeyStatus::NeedsRetry)] {
        rig.wire.will([state(&format!(r#""state":"running"{more}"#))]);
        assert_eq!(rig.client.ask(&rig.charge().await, "/keys").await.unwrap(), expected);
    }
}
