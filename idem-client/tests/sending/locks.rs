//! Only one caller sends an intent at a time, and an answered intent is not sent again.

use std::assert_matches;

use futures_util::future::join_all;
use idem_client::{Draft, ErrorKind, Sent, retry::Failed};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    Rig, SECOND, draft,
    wire::Reply::{After, Answer, Fails},
};

#[tokio::test(start_paused = true)]
async fn many_callers_of_one_intent_share_one_request() {
    let rig = Rig::new().await;
    rig.wire.will([After(10 * SECOND, 503), After(10 * SECOND, 201)]);
    let answers = join_all((0..20).map(|_| rig.answer())).await;
    assert_eq!(answers, [201; 20]);
    assert_eq!((rig.wire.calls().len(), rig.wire.most_at_once()), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_dropped_call_releases_the_lock() {
    let rig = Rig::new().await;
    rig.wire.will([After(20 * SECOND, 201)]);
    assert!(timeout(2 * SECOND, rig.answer()).await.is_err(), "the caller leaves early");
    assert_eq!(timeout(SECOND, rig.answer()).await, Ok(201), "and does not wait until the lock runs out");
    assert_eq!((rig.wire.calls().len(), rig.wire.keys().len()), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_dropped_while_it_locks_releases_the_lock() {
    for _ in 0..1000 {
        let rig = Rig::new().await;
        let mut sending = Box::pin(rig.client.send(rig.charge().await));
        // Another thread writes the journal, and may be done before this loop looks.
        if futures_util::poll!(&mut sending).is_ready() {
            continue;
        }
        drop(sending);
        assert_eq!(timeout(SECOND, rig.answer()).await, Ok(201));
        assert_eq!(rig.wire.calls().len(), 1);
        return;
    }
    panic!("no attempt met a write of the journal");
}

#[tokio::test(start_paused = true)]
async fn a_call_that_got_no_lock_releases_none() {
    let rig = Rig::new().await;
    rig.wire.will([After(20 * SECOND, 201)]);
    // This caller does not know that another one sends the intent.
    let late = rig.charge().await;
    let mut first = Box::pin(rig.answer());
    while rig.wire.calls().is_empty() {
        assert!(futures_util::poll!(&mut first).is_pending());
        tokio::task::yield_now().await;
    }
    let mut sending = Box::pin(rig.client.send(late));
    assert!(futures_util::poll!(&mut sending).is_pending());
    drop(sending);
    let other = async {
        sleep(SECOND).await;
        rig.answer().await
    };
    assert_eq!(tokio::join!(first, other), (201, 201));
    assert_eq!(rig.wire.calls().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_pause_that_the_server_asked_for_applies_to_all_callers() {
    let rig = Rig::new().await;
    rig.wire.will([Answer(503, &[("retry-after", "60")], "")]);
    let late = async {
        sleep(5 * SECOND).await;
        rig.answer().await
    };
    assert_eq!(tokio::join!(rig.answer(), late), (201, 201));
    assert!(rig.wire.pauses()[0] >= 60 * SECOND);
    assert_eq!(rig.wire.calls().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn an_answer_outlives_the_process() {
    let rig = Rig::new().await;
    assert_eq!(rig.answer().await, 201);
    let rig = rig.restart().await;
    assert!(rig.unfinished().await.is_empty());
    let Sent::Answered(answer) = rig.send().await else { panic!("it is in the journal") };
    assert_eq!((answer.status(), &**answer.body()), (201, &b"charged"[..]));
    assert_eq!(rig.wire.calls().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn unanswered_intents_are_found_and_continue_after_a_restart() {
    let rig = Rig::new().await;
    rig.wire.will(vec![Fails(Failed::Broken); 10]);
    let key = rig.unknown().await.key().clone();
    let rig = rig.restart().await;
    let mut unfinished = rig.unfinished().await;
    let intent = unfinished.pop().expect("one");
    assert_eq!((intent.name(), intent.key(), intent.attempts()), ("charge order 42", &key, 10));
    assert!(unfinished.is_empty());
    assert_matches!(rig.client.send(intent).await, Ok(Sent::Answered(_)));
    assert_eq!((rig.wire.calls().len(), rig.wire.keys().len()), (11, 1));
}

#[tokio::test(start_paused = true)]
async fn a_name_stands_for_one_request() {
    let rig = Rig::new().await;
    let first = rig.charge().await;
    assert_eq!(rig.charge().await.key(), first.key());
    let other =
        Draft::new(http::Request::post("https://shop.example/charges").body("{}").expect("a request"));
    let error = rig.client.record("charge order 42", other).await.expect_err("another request");
    assert_eq!(error.kind(), ErrorKind::OtherDraft);
    let error = rig.client.record("", draft()).await.expect_err("no name");
    assert_eq!(error.to_string(), "name must be 1 to 255 bytes of text without NUL; seen=0");
    assert_eq!(rig.wire.calls().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_process_that_died_during_an_attempt_holds_up_the_next_until_its_lock_ends() {
    let rig = Rig::new().await;
    rig.wire.will([After(20 * SECOND, 201)]);
    let mut sending = Box::pin(rig.answer());
    while rig.wire.calls().is_empty() {
        assert!(futures_util::poll!(&mut sending).is_pending());
        tokio::task::yield_now().await;
    }
    // The dead process never releases its lock.
    std::mem::forget(sending);
    let client = crate::open(&rig.folder, &rig.wire).await;
    let begun = Instant::now();
    let intent = client.record("charge order 42", draft()).await.expect("recorded");
    assert_matches!(client.send(intent).await, Ok(Sent::Answered(_)));
    assert!(begun.elapsed() < 40 * SECOND, "{:?}", begun.elapsed());
    assert_eq!((rig.wire.calls().len(), rig.wire.keys().len()), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn the_next_process_sends_every_intent_that_a_crash_left() {
    let rig = Rig::new().await;
    for order in 0..250 {
        let _ = rig.client.record(&format!("charge order {order}"), draft()).await.expect("recorded");
    }
    let rig = rig.restart().await;
    // One of them gets no answer, and does not hold up the others.
    rig.wire.will([After(20 * SECOND, 503)]);
    let (mut answered, mut unknown) = (0, 0);
    let report = |_: &str, sent| match sent {
        Ok(Sent::Answered(_)) => answered += 1,
        _ => unknown += 1,
    };
    rig.client.resume(report).await.expect("listed");
    assert_eq!((answered, unknown), (249, 1));
    rig.client.resume(|name, _| assert_eq!(name, "charge order 0")).await.expect("listed");
    assert_eq!((rig.wire.calls().len(), rig.wire.keys().len()), (251, 250));
}
