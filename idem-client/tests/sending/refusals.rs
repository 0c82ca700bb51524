//! Histories in which a charge could be taken for a refusal.

use std::assert_matches;

use futures_util::poll;
use idem_client::{
    Doubt, Host, Journal as _, Sent, SqliteJournal, StoredResponse, journal::LockOutcome, retry::Failed,
};

use crate::{
    Rig, SECOND,
    wire::Reply::{Answer, Fails, Late},
};

const TEXT: &[(&str, &str)] = &[("content-type", "text/plain")];
const REPLAY: &[(&str, &str)] = &[("idempotent-replayed", "true")];

#[tokio::test(start_paused = true)]
async fn a_refused_retry_does_not_hide_the_charge() {
    let transient = Host::draft().should_retry_header("transient-error".parse().expect("a name"));
    for host in
        [Host::idem(), Host::draft(), Host::stripe(), Host::adyen(), Host::done_on_conflict(), transient]
    {
        let rig = Rig::new().await.with(|client| client.host(host));
        rig.wire.will([
            Fails(Failed::Broken),
            Answer(400, &[], r#"{"type":"urn:idem:problem:incomplete-body"}"#),
            Answer(413, &[], r#"{"type":"urn:idem:problem:body-too-large"}"#),
            Answer(422, &[], r#"{"type":"urn:idem:problem:mismatch"}"#),
            Answer(422, &[("transient-error", "true")], r#"{"errorCode":"704"}"#),
        ]);
        rig.wire.will([400, 413, 421, 451].map(|status| Answer(status, TEXT, "no")));
        assert_eq!((rig.answer().await, rig.wire.keys().len()), (201, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_may_follow_a_charge_needs_a_look_up() {
    let failed = Doubt::Indeterminate(http::StatusCode::INTERNAL_SERVER_ERROR);
    for (host, status, headers, body, doubt) in [
        (Host::idem(), 409, REPLAY, r#"{"type":"urn:idem:problem:response-not-kept"}"#, Doubt::DoneBefore),
        (Host::idem(), 500, REPLAY, "stored", failed),
        (Host::stripe(), 500, &[("stripe-should-retry", "false")], "req_1", failed),
    ] {
        let rig = Rig::new().await.with(|client| client.host(host));
        rig.wire.will([Answer(status, headers, body)]);
        let intent = rig.unknown().await;
        assert_eq!((intent.doubt(), intent.needs_look_up()), (Some(doubt), true));
        assert_eq!(intent.last_answer().expect("an answer").body(), body);
        assert_eq!(rig.unfinished().await.len(), 1);
        rig.client
            .settle(intent, StoredResponse::new(200, "found").expect("a status"))
            .await
            .expect("settled");
        assert_eq!((rig.answer().await, rig.wire.calls().len()), (200, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_may_have_charged_before_its_429_also_across_a_restart() {
    let rig = Rig::new().await;
    rig.wire.will([Answer(429, &[("retry-after", "3600")], ""), Answer(400, TEXT, "no")]);
    drop(rig.unknown().await);
    assert_eq!(rig.restart().await.answer().await, 201);

    let rig = Rig::new().await;
    rig.wire.will([Fails(Failed::NotSent), Answer(400, TEXT, "no")]);
    assert_eq!(rig.answer().await, 400, "nothing was sent before");
}

#[tokio::test(start_paused = true)]
async fn the_late_refusal_of_a_stalled_process_says_nothing_about_its_successor() {
    let rig = Rig::new().await;
    rig.wire.will([Late(SECOND, 400)]);
    let mut stalled = Box::pin(rig.send());
    while rig.wire.calls().is_empty() {
        assert!(poll!(&mut stalled).is_pending());
        tokio::task::yield_now().await;
    }
    // Another process takes over, and its answer is lost.
    let journal = SqliteJournal::open(rig.folder.path().join("intents.db")).await.expect("it opens");
    let entry = journal.find("charge order 42").await.expect("read").expect("recorded");
    let LockOutcome::Locked(second) = entry.begin(entry.progress.busy_until, SECOND) else { panic!("busy") };
    assert!(journal.replace(&second, true).await.expect("written"));
    assert_matches!(stalled.await, Sent::Answered(answer) if answer.status() == 201);
}
