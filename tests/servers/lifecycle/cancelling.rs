//! A cancel against its request, and keys that outlive their answers.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use futures_util::{StreamExt as _, stream};
use idem::{
    Effect, Engine, Fault, Fingerprint, KeyId, KeyStatus, Operation, Policy, StoredResponse,
    admin::{Decided, Decision},
    conformance::{Call, Faulty, Harness, MemoryHarness, SqliteHarness},
    engine::Answer,
    store::{ClaimOutcome, ClaimRequest},
    worker::Worker,
};
use idem_test_support::rounds;

use crate::{id, on_postgres};

const KEYED: Effect = Effect::keyed(Duration::from_hours(1));

type Outcome = fn() -> Result<(), Fault>;
const WORKS: Outcome = || Ok(());
const REFUSES: Outcome = || Err(Fault::NotDone("down".into()));
const IS_SILENT: Outcome = || Err(Fault::Unknown("timeout".into()));

/// Returns the answer, and whether the provider was called.
async fn charge(
    engine: &Engine,
    id: &KeyId,
    policy: &Policy,
    effect: Effect,
    provider: Outcome,
) -> (Option<Answer>, bool) {
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&calls);
    let work = async move |mut op: Operation| {
        let call = async move |_| {
            counted.fetch_add(1, SeqCst);
            provider()
        };
        op.effect("charge", effect, call).await?;
        op.complete(StoredResponse::new(201, "charged")?).await
    };
    (
        engine.run(id.clone(), Fingerprint::of("charge").finish(), policy, work).await.ok(),
        calls.load(SeqCst) > 0,
    )
}

/// Every second key has an attempt behind it that did nothing.
async fn race(harness: impl Harness, races: u32) {
    let (one, other) = (Engine::new(harness.store()), Engine::new(harness.second().await));
    let race = |number: u32| {
        let (one, other, id, policy) = (one.clone(), other.clone(), id("a", number), Policy::default());
        async move {
            if number % 2 == 1 {
                assert!(charge(&one, &id, &policy, KEYED, REFUSES).await.0.is_none());
            }
            let (same, key, rules) = (one.clone(), id.clone(), policy.clone());
            let request = tokio::spawn(async move {
                // A cancel reads before it writes, so the request gets such a head start to lose.
                for _ in 0..number % 8 / 2 {
                    drop(same.status(&key).await);
                }
                charge(&same, &key, &rules, KEYED, WORKS).await
            });
            if number.is_multiple_of(3) {
                tokio::task::yield_now().await;
            }
            let is_cancelled = other.cancel(&id, &policy).await.unwrap() == KeyStatus::Cancelled;
            match request.await.unwrap() {
                (Some(Answer::Cancelled), false) if is_cancelled => {}
                (Some(Answer::Executed(answer)), true) if !is_cancelled => {
                    assert_eq!(other.status(&id).await.unwrap(), KeyStatus::Done(answer));
                }
                both => panic!("race {number}: cancelled is {is_cancelled}, and the request gave {both:?}"),
            }
            assert!(!charge(&one, &id, &policy, KEYED, WORKS).await.1, "a late copy of the request");
            is_cancelled
        }
    };
    let won: Vec<bool> = stream::iter(0..races).map(race).buffer_unordered(16).collect().await;
    println!("of {} races the cancel won {}", won.len(), won.iter().filter(|it| **it).count());
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_one_wins_in_memory() {
    race(MemoryHarness::start().await, 10_000).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_one_wins_on_sqlite() {
    race(SqliteHarness::start().await, rounds(400, 10_000)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_one_wins_on_postgres() {
    race(on_postgres().await, rounds(400, 10_000)).await;
}

#[tokio::test]
async fn a_call_without_a_mark_that_may_have_happened_prevents_a_cancel() {
    let harness = MemoryHarness::start().await;
    let (engine, policy) = (Engine::new(harness.store()), Policy::default());
    for (key, attempts, expected) in [
        ("refused", &[REFUSES, REFUSES][..], KeyStatus::Cancelled),
        ("silent", &[IS_SILENT], KeyStatus::NeedsRetry),
        ("silent at first", &[IS_SILENT, REFUSES], KeyStatus::NeedsRetry),
        ("after a crash", &[REFUSES], KeyStatus::NeedsRetry),
    ] {
        let id = id("a", key);
        if key == "after a crash" {
            let claim = ClaimRequest::new(
                id.clone(),
                Fingerprint::of("charge").finish(),
                Policy::LEASE,
                Policy::RETENTION,
            );
            assert_matches!(harness.store().claim(&claim.unwrap()).await, Ok(ClaimOutcome::Claimed(_)));
            harness.elapse(Policy::LEASE).await;
        }
        for provider in attempts {
            assert!(charge(&engine, &id, &policy, Effect::repeatable(), *provider).await.1);
        }
        assert_eq!(engine.cancel(&id, &policy).await.unwrap(), expected, "{key}");
        let runs = charge(&engine, &id, &policy, Effect::repeatable(), WORKS).await.1;
        assert_eq!(runs, expected == KeyStatus::NeedsRetry, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn such_a_call_prevents_a_cancel_also_if_its_note_is_not_stored() {
    let store = Faulty::new(MemoryHarness::start().await.store());
    let (engine, policy, id) = (Engine::new(store.clone()), Policy::default(), id("a", 1));
    store.fail(Call::Checkpoint, idem::error::StoreErrorKind::Invalid);
    assert!(charge(&engine, &id, &policy, Effect::repeatable(), IS_SILENT).await.1);
    assert_eq!(engine.cancel(&id, &policy).await.unwrap(), KeyStatus::Running);
}

#[tokio::test]
async fn a_worker_drops_the_answer_and_the_key_stays_until_its_retention_is_over() {
    let (harness, day) = (MemoryHarness::start().await, Duration::from_hours(24));
    let (engine, policy, id) =
        (Engine::new(harness.store()), Policy::default().retention(30 * day), id("a", 1));
    let worker = Worker::new(&harness.store()).keep_answers(day).keep_decisions(Duration::MAX);
    assert!(charge(&engine, &id, &policy, KEYED, WORKS).await.1);
    let charged = StoredResponse::new(201, "charged").unwrap();
    for (passes, replay) in [
        (day / 2, Some(Answer::Replayed(charged))),
        (day / 2, Some(Answer::Expired)),
        (28 * day, Some(Answer::Expired)),
        (2 * day, None),
    ] {
        harness.elapse(passes).await;
        worker.pass().await.unwrap();
        let (answer, runs) = charge(&engine, &id, &policy, KEYED, WORKS).await;
        assert_eq!(runs, replay.is_none());
        assert_eq!(format!("{:?}", answer.filter(|_| !runs)), format!("{replay:?}"));
    }
}

#[tokio::test]
async fn only_keep_decisions_lets_a_worker_delete_the_log_of_decisions() {
    let (harness, day) = (MemoryHarness::start().await, Duration::from_hours(24));
    let (store, policy, id) = (harness.store(), Policy::default().retention(30 * day), id("a", 1));
    charge(&Engine::new(harness.store()), &id, &policy, Effect::at_most_once(), IS_SILENT).await;
    harness.elapse(day).await;
    let record = store.find(&id).await.unwrap().unwrap();
    let decision = Decision::Complete(StoredResponse::new(201, "charged").unwrap());
    store.resolve(&record, &decision, &Decided::new("anna", "paid").unwrap(), 30 * day).await.unwrap();
    harness.elapse(3 * day).await;
    for (worker, kept) in [
        (Worker::new(&store).keep_answers(day), 1),
        (Worker::new(&store).keep_answers(day).keep_decisions(4 * day), 1),
        (Worker::new(&store).keep_decisions(2 * day), 0),
    ] {
        worker.pass().await.unwrap();
        assert_eq!(store.decisions(&id).await.unwrap().len(), kept);
    }
}

/// Returns the kind of the engine's answer, and whether the provider was called.
async fn consume(engine: &Engine, id: &KeyId, effect: Effect, provider: Outcome) -> (String, bool) {
    let policy = Policy::default().retention(Duration::from_hours(14 * 24));
    let (answer, has_called) = charge(engine, id, &policy, effect, provider).await;
    let kind = answer.map_or("error".to_owned(), |it| format!("{it:?}"));
    (kind.split('(').next().unwrap().to_owned(), has_called)
}

async fn no_tombstone_looks_like_a_replay(harness: impl Harness) {
    let (store, engine, day) = (harness.store(), Engine::new(harness.store()), Duration::from_hours(24));
    let cases =
        [("done", KEYED, WORKS), ("refused", KEYED, REFUSES), ("perhaps", Effect::repeatable(), IS_SILENT)];
    for (key, effect, provider) in cases {
        for scope in ["dropped", "erased"] {
            let kind = if key == "done" { "Executed" } else { "error" };
            assert_eq!(consume(&engine, &id(scope, key), effect, provider).await, (kind.to_owned(), true));
        }
    }
    store.erase_scope(id("erased", 1).scope(), false).await.unwrap();
    harness.elapse(2 * day).await;
    assert_eq!(store.drop_answers(day, 100).await.unwrap(), 3);
    let kinds = [["Expired", "Expired"], ["Executed", "Cancelled"], ["ExpiredUnfinished", "Expired"]];
    for ((key, effect, _), kinds) in cases.into_iter().zip(kinds) {
        for (scope, kind) in ["dropped", "erased"].into_iter().zip(kinds) {
            let id = id(scope, key);
            assert!(store.find(&id).await.unwrap().unwrap().is_tombstone());
            let expected = (kind.to_owned(), kind == "Executed");
            assert_eq!(consume(&engine, &id, effect, WORKS).await, expected, "{scope} {key}");
        }
    }
}

#[tokio::test]
async fn dropping_content_cancels_no_key_and_passes_for_no_success() {
    no_tombstone_looks_like_a_replay(MemoryHarness::start().await).await;
    no_tombstone_looks_like_a_replay(SqliteHarness::start().await).await;
    no_tombstone_looks_like_a_replay(on_postgres().await).await;
}
