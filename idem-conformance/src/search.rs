//! Tests for stores with a search. Implement [`SearchHarness`], and name it in [`search!`](crate::search!).

use std::sync::Arc;

use idem_core::{
    Effect, Engine, Fingerprint, KeyId, Operation, Policy, StoredResponse,
    admin::{Decided, Decision, Search, Wanted},
    store::{ClaimRequest, Record},
};

use crate::{
    Harness,
    bench::{LEASE, MARGIN, RETENTION, key},
    suite::group,
};

/// A store that operators can search.
pub trait SearchHarness: Harness {
    /// The store under test.
    fn search_store(&self) -> Arc<dyn Search>;
}

group! { ($) search, SearchHarness, H::start;
    search_finds_names_operations_and_keys "a record is found by its name, its operation, and its key in any scope"
    search_finds_the_same_request "the same request is found in its scope and within a day"
    search_finds_content "a whole text is found in results and answers, and is no pattern"
    search_finds_the_newest_results "of many records with an effect, the newest are found, the newest first"
    search_lists_decisions "the decisions about all keys are listed, the newest first"
}

/// Ends an operation whose request, effect and result are `text`, and lets a minute pass.
async fn done(harness: &impl Harness, id: KeyId, text: &'static str) -> Record {
    let work = async move |mut op: Operation| {
        op.effect(text, Effect::repeatable(), async |_| Ok(format!("result {text}"))).await?;
        op.complete(StoredResponse::json(201, &format!("answer {text}"))?).await
    };
    let engine = Engine::new(harness.store());
    let ran = engine.run(id.clone(), Fingerprint::of(text).finish(), &Policy::default(), work).await;
    drop(ran.expect("a run"));
    harness.elapse(MARGIN).await;
    harness.store().find(&id).await.expect("a read").expect("a record")
}

async fn finds(harness: &impl SearchHarness, wanted: Wanted<'_>, expected: &[&Record]) {
    let found = harness.search_store().search(&wanted).await.expect("a search");
    assert!(found.iter().map(|it| &it.id).eq(expected.iter().map(|it| &it.id)), "{wanted:?}: {found:?}");
    assert!(found.iter().all(|it| wanted.matches(it)), "{wanted:?}: {found:?}");
}

async fn search_finds_names_operations_and_keys(harness: &impl SearchHarness) {
    let one = done(harness, key("a", "1"), "x").await;
    let two = done(harness, key("b", "1"), "x").await;
    let other = done(harness, key("a", "01"), "x").await;
    let any = |names, operations, keys| Wanted::Any { names, operations, keys };
    finds(harness, any(vec![], vec![], vec!["1".to_owned()]), &[&two, &one]).await;
    finds(harness, any(vec![one.id.name()], vec![other.operation], vec![]), &[&other, &one]).await;
    finds(harness, any(vec![], vec![], vec![]), &[]).await;
}

async fn search_finds_the_same_request(harness: &impl SearchHarness) {
    done(harness, key("a", "old"), "x").await;
    harness.elapse(RETENTION).await;
    let first = done(harness, key("a", "1"), "x").await;
    done(harness, key("b", "2"), "x").await;
    done(harness, key("a", "3"), "y").await;
    let again = done(harness, key("a", "4"), "x").await;
    finds(harness, Wanted::SameRequest(&again), &[&again, &first]).await;
}

async fn search_finds_content(harness: &impl SearchHarness) {
    let odd = done(harness, key("a", "1"), "\u{e4}%'\"").await;
    let plain = done(harness, key("a", "2"), "xy").await;
    finds(harness, Wanted::Content("result \u{e4}%'\""), &[&odd]).await;
    finds(harness, Wanted::Content("answer xy"), &[&plain]).await;
    for text in ["answer x", "answer %", "ANSWER XY"] {
        finds(harness, Wanted::Content(text), &[]).await;
    }
}

async fn search_finds_the_newest_results(harness: &impl SearchHarness) {
    let mut all = Vec::new();
    for number in 0..7 {
        all.push(done(harness, key("a", &number.to_string()), "charge").await);
    }
    let like = &done(harness, key("a", "other"), "refund").await;
    let newest: Vec<_> = all.iter().rev().take(5).collect();
    finds(harness, Wanted::With { effect: "charge", like }, &newest).await;
}

async fn search_lists_decisions(harness: &impl SearchHarness) {
    let (store, mut expected) = (harness.search_store(), Vec::new());
    let decided = Decided::new("the suite", "a test").expect("valid");
    for id in [key("b", "1"), key("a", "2")] {
        let request = ClaimRequest::new(id.clone(), Fingerprint::of("x").finish(), LEASE, RETENTION);
        drop(store.claim(&request.expect("valid")).await.expect("a claim"));
        harness.elapse(LEASE).await;
        let seen = store.find(&id).await.expect("a read").expect("a record");
        assert!(seen.is_stuck(store.place().await.expect("a read").1), "by the time of the store");
        store.resolve(&seen, &Decision::NotDone, &decided, RETENTION).await.expect("a decision");
        expected.insert(0, (id, seen.operation));
    }
    let listed = store.latest_decisions().await.expect("a read");
    assert_eq!(listed.into_iter().map(|(id, it)| (id, it.operation)).collect::<Vec<_>>(), expected);
}
