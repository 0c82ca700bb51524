//! The meaning of an answer for its operation, row by row.

use std::assert_matches;

use idem::{
    BoxError, Effect, Fingerprint, Operation, StoredResponse,
    conformance::Call,
    engine::{Answer, Ending, RunError},
    store::State,
};

use crate::{
    gateway::{KEYED, ONCE},
    rig::{LEASE, Result, Rig, answer, at_most_once, engine_error, executed, id, pay, resumable},
};

/// The effect on the next request with the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum After {
    /// Every retry gets the answer.
    Final,
    /// The next request begins a new operation, even if it is a different request.
    Free,
    /// The next request runs the work again.
    GoesOn,
    InDoubt,
}

async fn after(rig: &Rig) -> After {
    if matches!(rig.record().await.state, State::Completed { .. }) {
        return After::Final;
    }
    let other = Fingerprint::of("test").body(b"another order").finish();
    match rig.other().run(id(), other, &resumable().policy, pay).await {
        Ok(Answer::Executed(_)) => return After::Free,
        Ok(Answer::Mismatch) => {}
        other => panic!("{other:?}"),
    }
    match rig.run_on(&rig.other(), resumable(), pay).await {
        Ok(Answer::InDoubt { .. }) => After::InDoubt,
        Ok(_) | Err(RunError::Work(_)) => After::GoesOn,
        other => panic!("{other:?}"),
    }
}

/// The end of a run's work.
#[derive(Clone, Copy, Debug)]
enum Does {
    Completes,
    Answers(u16),
    DidNothing,
    Fails,
    Panics,
}

async fn work(does: Does, op: Operation) -> Result<Ending> {
    match does {
        Does::Completes => Ok(op.complete(answer(500, "by itself")).await?.into()),
        Does::Answers(status) => Ok(answer(status, "answered").into()),
        Does::DidNothing => Ok(Ending::NotDone),
        Does::Fails => Err("an error".into()),
        Does::Panics => panic!("planned by the test"),
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_means_what_the_table_says() {
    use After::{Final, Free, GoesOn, InDoubt};
    // The end of the work; then its meaning for work that records its effects, and for all other work.
    let table = [
        (Does::Completes, Final, Final),
        (Does::DidNothing, Free, Free),
        (Does::Answers(408), GoesOn, InDoubt),
        (Does::Answers(425), GoesOn, InDoubt),
        (Does::Answers(429), GoesOn, InDoubt),
        (Does::Answers(500), GoesOn, InDoubt),
        (Does::Answers(503), GoesOn, InDoubt),
        (Does::Fails, GoesOn, InDoubt),
        (Does::Panics, GoesOn, InDoubt),
        (Does::Answers(200), Final, Final),
        (Does::Answers(404), Final, Final),
        (Does::Answers(409), Final, Final),
    ];
    for (does, recording, other) in table {
        for (way, expected) in [(resumable(), recording), (at_most_once(), other)] {
            let rig = Rig::new();
            let ran = rig.run(way, async move |op| work(does, op).await).await;
            assert_eq!(after(&rig).await, expected, "{does:?}: {ran:?}");
        }
    }
}

/// A first run that calls a provider, or tries to, and then ends like this.
async fn after_an_effect(effect: Effect, records: bool, does: Does) -> (Rig, After) {
    let rig = Rig::new();
    let _told = rig
        .run(resumable(), async move |mut op: Operation| {
            let call = async |_| {
                if records { Ok(()) } else { Err(std::io::Error::other("it broke").into()) }
            };
            let _ = op.effect("charge", effect, call).await;
            work(does, op).await
        })
        .await;
    let after = after(&rig).await;
    (rig, after)
}

#[tokio::test(start_paused = true)]
async fn a_key_is_not_freed_once_an_effect_has_begun() {
    for effect in [Effect::repeatable(), KEYED, ONCE] {
        for records in [true, false] {
            let (_, after) = after_an_effect(effect, records, Does::DidNothing).await;
            let expected = if effect == ONCE && !records { After::InDoubt } else { After::GoesOn };
            assert_eq!(after, expected, "{effect:?}, records={records}");
        }
    }
}

/// The answer does not matter, because the effect has no result.
#[tokio::test(start_paused = true)]
async fn an_open_effect_ends_nothing() {
    for does in [Does::Answers(200), Does::Answers(503), Does::Fails, Does::Panics] {
        assert_eq!(after_an_effect(ONCE, false, does).await.1, After::InDoubt, "{does:?}");
        assert_eq!(after_an_effect(KEYED, false, does).await.1, After::GoesOn, "{does:?}");
    }
}

/// An earlier run may have called a repeatable effect, which needs no mark.
#[tokio::test(start_paused = true)]
async fn a_later_run_that_does_nothing_frees_no_key() {
    let rig = Rig::new();
    let failed = rig.run::<_, _, StoredResponse>(resumable(), async |_| Err("an error".into())).await;
    assert_matches!(failed, Err(RunError::Work(_)));
    assert_matches!(rig.run(resumable(), async |_| Ok(Ending::NotDone)).await, Ok(Answer::Unfinished));
    assert_eq!(after(&rig).await, After::GoesOn);
}

/// Work that runs at most once either started in no earlier run, or is in doubt. So a later run also knows about the earlier
/// runs.
#[tokio::test(start_paused = true)]
async fn at_most_once_work_that_did_not_start_frees_its_key_in_any_run() {
    let rig = Rig::new();
    rig.faulty.fail(Call::Checkpoint, idem::error::StoreErrorKind::Corrupt);
    assert!(rig.run(at_most_once(), pay).await.is_err());
    assert_matches!(rig.run(resumable(), async |_| Ok(Ending::NotStarted)).await, Ok(Answer::Unfinished));
    assert_eq!(after(&rig).await, After::Free);
}

/// A new version of the code wraps the handler differently. It still finds the records of the last version.
#[tokio::test(start_paused = true)]
async fn work_that_did_not_start_frees_no_key_of_a_recorded_effect() {
    let (rig, after_first) = after_an_effect(ONCE, true, Does::Answers(503)).await;
    assert_eq!(after_first, After::GoesOn);
    assert_matches!(rig.run(resumable(), async |_| Ok(Ending::NotStarted)).await, Ok(Answer::Unfinished));
    assert_eq!(after(&rig).await, After::GoesOn);
}

/// A retry does not wait for the lease of an owner that has gone.
#[tokio::test(start_paused = true)]
async fn a_doubt_shows_at_once() {
    let broken: [fn() -> Result<StoredResponse>; 3] = [
        || Err(BoxError::from("an error")),
        || panic!("planned by the test"),
        || Ok(answer(502, "bad gateway")),
    ];
    for work in broken {
        let rig = Rig::new();
        let before = rig.clock.now();
        let _told = rig.run(at_most_once(), async move |_| work()).await;
        let again = rig.run(at_most_once(), pay).await;
        assert_matches!(again, Ok(Answer::InDoubt { since }) if since <= before + LEASE / 10);
    }
}

/// The mark is withdrawn before the key is freed.
#[tokio::test(start_paused = true)]
async fn at_most_once_work_that_did_nothing_takes_its_mark_back_first() {
    let rig = Rig::new();
    rig.faulty.lose_reply(Call::Release);
    let ran = rig.run(at_most_once(), async |_| Ok(Ending::NotDone)).await;
    assert_matches!(ran, Ok(Answer::Unfinished));
    assert_eq!((rig.faulty.seen(Call::Checkpoint), rig.faulty.seen(Call::Release)), (2, 2));
    assert!(executed(&rig.run(at_most_once(), pay).await, "paid"));

    // If the mark cannot be withdrawn before the run's time is over, it may still be in the record.
    let rig = Rig::new();
    rig.faulty.pass(Call::Checkpoint);
    for _ in 0..10_000 {
        rig.faulty.lose_request(Call::Checkpoint);
    }
    let ran = rig.run::<_, _, Ending>(at_most_once(), async |_| Ok(Ending::NotDone)).await;
    assert!(ran.is_ok() || engine_error(&ran).is_some(), "{ran:?}");
    assert_eq!(rig.engine.drain(std::time::Duration::from_hours(1)).await, 0);
    assert_eq!(after(&rig).await, After::InDoubt);
}
