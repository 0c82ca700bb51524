//! A key is sent for as long as its server remembers it, over restarts as well.

use std::{assert_matches, time::Duration};

use idem_client::{Doubt, ErrorKind, Host, Retry, Sent, StoredResponse, retry::Failed};
use tokio::time::advance;

use crate::{Rig, SECOND, all, wire::Reply::Fails};

const HOUR: Duration = Duration::from_hours(1);

async fn sent_and_forgotten() -> Rig {
    let rig = Rig::new().await;
    rig.wire.will(vec![Fails(Failed::Broken); 10]);
    assert_eq!(rig.unknown().await.doubt(), Some(Doubt::Attempts));
    rig
}

#[tokio::test(start_paused = true)]
async fn after_23_hours_it_is_sent_again() {
    let rig = sent_and_forgotten().await;
    advance(23 * HOUR).await;
    let rig = rig.restart().await;
    assert_eq!(rig.unfinished().await.len(), 1);
    assert_eq!(rig.answer().await, 201);
    assert_eq!(rig.wire.keys().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn after_25_hours_nothing_is_sent_and_no_key_is_drawn() {
    let rig = sent_and_forgotten().await;
    advance(25 * HOUR).await;
    let rig = rig.restart().await;
    assert!(rig.unfinished().await.is_empty());
    let unknown = rig.unknown().await;
    assert!(unknown.needs_look_up());
    assert_eq!((rig.wire.calls().len(), rig.wire.keys().len()), (10, 1));

    // An operator has looked it up: it happened.
    let listed = all(rig.client.too_old()).await.pop().expect("one");
    assert_eq!(listed.key(), unknown.key());
    rig.client.settle(listed, StoredResponse::new(201, "found").expect("a status")).await.expect("settled");
    assert_eq!(rig.answer().await, 201);
    assert!(all(rig.client.too_old()).await.is_empty());
    assert_eq!(rig.wire.calls().len(), 10);
}

#[tokio::test(start_paused = true)]
async fn resume_reports_an_intent_that_is_too_old_and_does_not_send_it() {
    let rig = sent_and_forgotten().await;
    advance(25 * HOUR).await;
    let mut reported = Vec::new();
    rig.client.resume(|_, sent| reported.push(sent)).await.expect("resumed");
    let [Ok(Sent::Unknown(intent))] = &reported[..] else { panic!("{reported:?}") };
    assert_eq!((intent.doubt(), intent.needs_look_up()), (Some(Doubt::TooOld), true));
    assert_eq!(rig.wire.calls().len(), 10);
}

#[tokio::test(start_paused = true)]
async fn a_new_key_is_a_decision() {
    let rig = sent_and_forgotten().await;
    advance(25 * HOUR).await;
    let first = rig.unknown().await;
    let (key, again) = (first.key().clone(), rig.unknown().await);
    let error = rig.client.forget(rig.unknown().await, " ").await.expect_err("no reason");
    assert_eq!(error.kind(), ErrorKind::Invalid);
    // An operator has looked it up: it did not happen.
    rig.client.forget(first, "the provider has no such payment").await.expect("forgotten");
    assert_eq!(rig.client.send(again).await.expect_err("gone").kind(), ErrorKind::Gone);
    assert_ne!(*rig.charge().await.key(), key);
    assert_eq!(rig.answer().await, 201);
}

#[tokio::test(start_paused = true)]
async fn an_intent_that_was_answered_since_it_was_checked_is_not_forgotten() {
    let rig = Rig::new().await;
    let checked = rig.charge().await;
    assert_eq!(rig.answer().await, 201);
    let error = rig.client.forget(checked, "no such payment yet").await.expect_err("it has changed");
    assert_eq!(error.kind(), ErrorKind::Journal);
    assert_eq!((rig.answer().await, rig.wire.calls().len()), (201, 1));
}

#[tokio::test(start_paused = true)]
async fn an_intent_that_was_never_sent_does_not_age() {
    let rig = Rig::new().await;
    let _ = rig.charge().await;
    advance(1000 * HOUR).await;
    assert_eq!(rig.restart().await.answer().await, 201);
}

#[tokio::test(start_paused = true)]
async fn an_intent_that_no_server_received_does_not_age() {
    let rig = Rig::new().await;
    rig.wire.will(vec![Fails(Failed::NotSent); 10]);
    let unknown = rig.unknown().await;
    assert_eq!((unknown.doubt(), unknown.attempts()), (Some(Doubt::Attempts), 0));
    advance(25 * HOUR).await;
    assert_eq!(rig.restart().await.answer().await, 201, "it was down for a day");
}

#[tokio::test(start_paused = true)]
async fn an_unlimited_time_is_allowed() {
    let rig = Rig::new().await.with(|client| {
        let for_ever = Retry::default().within(Duration::MAX).attempt_within(Duration::MAX);
        let for_ever = for_ever.pauses(SECOND, SECOND, Duration::MAX);
        client.retry(for_ever).host(Host::idem().retention(Duration::MAX))
    });
    rig.wire.will(vec![Fails(Failed::Broken); 2]);
    assert_eq!(rig.answer().await, 201);
}

#[tokio::test(start_paused = true)]
async fn a_server_with_a_short_memory_is_asked_for_a_short_time() {
    let host = Host::idem().retention(Duration::from_secs(10));
    let rig = Rig::new().await.with(|client| client.host(host));
    rig.wire.will(vec![Fails(Failed::Broken); 99]);
    assert!(rig.unknown().await.needs_look_up());
    let sent: Duration = rig.wire.pauses().iter().sum();
    assert!(sent < Duration::from_secs(9), "{sent:?}: the last tenth is a margin");
}

#[tokio::test(start_paused = true)]
async fn a_server_that_forgets_earlier_than_its_owner_thought_is_not_asked_again() {
    let rig = sent_and_forgotten().await;
    advance(HOUR).await;
    let rig = rig.with(|client| client.host(Host::idem().retention(HOUR)));
    assert!(rig.unknown().await.needs_look_up());
    assert_eq!(rig.wire.calls().len(), 10);
}

#[tokio::test(start_paused = true)]
async fn only_answered_entries_are_swept() {
    let rig = sent_and_forgotten().await;
    let other = crate::draft();
    let intent = rig.client.record("charge order 43", other).await.expect("recorded");
    assert_matches!(rig.client.send(intent).await, Ok(Sent::Answered(_)));
    advance(100 * HOUR).await;
    assert_eq!(rig.client.sweep(200 * HOUR).await.expect("swept"), 0);
    assert_eq!(rig.client.sweep(99 * HOUR).await.expect("swept"), 1);
    assert_eq!(all(rig.client.too_old()).await.len(), 1);
}
