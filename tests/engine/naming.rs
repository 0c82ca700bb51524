//! Names and results of effects: the limits, and the changes that a new version of the code may not make.

use std::{assert_matches, time::Duration};

use idem::{Effect, Operation, conformance::Call, engine::Answer, error::ErrorKind, store::RepeatUntil};

use crate::{
    gateway::{Does, Gateway, KEYED, ONCE, charge, charged, work_error},
    rig::{Rig, answer, at_most_once, engine_error, executed, resumable},
};

#[tokio::test(start_paused = true)]
async fn a_renamed_or_removed_effect_is_caught_and_nothing_is_repeated() {
    let (rig, gateway) = (Rig::new(), Gateway::default());
    let first = gateway.clone();
    let ran = rig.run(resumable(), async move |mut op: Operation| {
        let _: String = op.effect("charge", KEYED, async |key| first.call(&key, Does::Charges)).await?;
        Ok(answer(503, "come again"))
    });
    assert_matches!(ran.await, Ok(Answer::Unfinished));
    let second = gateway.clone();
    let ran = rig.run(resumable(), async move |mut op: Operation| {
        let _: String = op.effect("payment", KEYED, async |key| second.call(&key, Does::Charges)).await?;
        Ok(answer(201, "twice"))
    });
    assert_eq!(work_error(&ran.await), Some(ErrorKind::Invalid), "renamed");
    let ran = rig.run(resumable(), async |op: Operation| Ok(op.complete(answer(201, "none")).await?)).await;
    assert_eq!(work_error(&ran), Some(ErrorKind::Invalid), "removed, and ended");
    let ran = rig.run(resumable(), async |_: Operation| Ok(answer(201, "none"))).await;
    assert_eq!(engine_error(&ran), Some(ErrorKind::Invalid), "removed, and answered: {ran:?}");
    assert!(
        charged(&charge(&rig, &gateway, KEYED, Does::Charges).await, "charge 1"),
        "the old version continues"
    );
    assert_eq!(gateway.calls().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_name_is_used_once_and_is_one_that_can_be_kept() {
    let rig = Rig::new();
    let ran = rig.run(resumable(), async move |mut op: Operation| {
        let mut tried = Vec::new();
        for name in ["a", "a", "", "handler", "nul\0", &"x".repeat(256)] {
            let done = op.effect(name.to_owned(), Effect::repeatable(), async |_| Ok(1)).await;
            tried.push(done.map_err(|error| error.kind()));
        }
        let invalid = Err(ErrorKind::Invalid);
        assert_eq!(tried, [Ok(1), invalid, invalid, invalid, invalid, invalid]);
        for number in 1..idem::Policy::MAX_EFFECTS {
            op.effect(format!("a {number}"), Effect::repeatable(), async |_| Ok(1)).await?;
        }
        let over = op.effect("one more", Effect::repeatable(), async |_| Ok(1)).await;
        assert_eq!(
            over.map_err(|error| error.to_string()),
            Err("effects must be at most 10000 in an operation (`Policy::max_effects`); seen=10001".into())
        );
        Ok(op.complete(answer(201, "paid")).await?)
    });
    assert!(executed(&ran.await, "paid"));
}

#[tokio::test(start_paused = true)]
async fn wrong_uses_are_refused_before_anything_is_marked() {
    let rig = Rig::new();
    let ran = rig.run(resumable(), async move |mut op: Operation| {
        let short = op.effect("charge", Effect::keyed(Duration::from_secs(139)), async |_| Ok(1)).await;
        assert_eq!(short.map_err(|error| error.kind()), Err(ErrorKind::Invalid));
        Ok(op.complete(answer(201, "paid")).await?)
    });
    assert!(executed(&ran.await, "paid"));
    assert_eq!(rig.faulty.seen(Call::Checkpoint), 0);
    let rig = Rig::new();
    let ran = rig.run(at_most_once(), async move |mut op: Operation| {
        let black = op.effect("charge", KEYED, async |_| Ok(1)).await;
        assert_eq!(black.map_err(|error| error.kind()), Err(ErrorKind::Invalid));
        Ok(op.complete(answer(201, "paid")).await?)
    });
    assert!(executed(&ran.await, "paid"));
    assert_eq!(rig.faulty.seen(Call::Checkpoint), 1, "the handler's own mark");
}

#[tokio::test(start_paused = true)]
async fn a_result_too_large_to_record_leaves_its_effect_open() {
    let rig = Rig::new();
    let ran = rig.run(resumable(), async move |mut op: Operation| {
        let large = "x".repeat(idem::Policy::MAX_RESULT);
        let _: String = op.effect("charge", ONCE, async |_| Ok(large)).await?;
        Ok(op.complete(answer(201, "paid")).await?)
    });
    assert_eq!(work_error(&ran.await), Some(ErrorKind::Invalid));
    assert!(rig.record().await.repeat_until == RepeatUntil::Never, "it happened, but the result is lost");
}

#[tokio::test(start_paused = true)]
async fn a_list_of_effects_is_read_only_up_to_its_limit() {
    let rig = Rig::new();
    let ran = rig.run(resumable(), async move |mut op: Operation| {
        let mut numbers = 0..100_000;
        let list = numbers.by_ref().map(|number| (number.to_string(), ()));
        let refused = op.effects(list, Effect::repeatable(), 8, async |(), _| Ok(1)).await;
        assert_eq!(refused.map_err(|error| error.kind()), Err(ErrorKind::Invalid));
        assert_eq!(numbers.start, idem::Policy::MAX_EFFECTS + 1);
        Ok(op.complete(answer(400, "too many")).await?)
    });
    assert!(executed(&ran.await, "too many"));
}

#[tokio::test(start_paused = true)]
async fn a_list_above_the_default_limit_is_whole_under_a_higher_one() {
    let (rig, count) = (Rig::new(), idem::Policy::MAX_EFFECTS + 5);
    let way = resumable().with(idem::Policy::default().max_effects(count));
    let ran = rig.run(way, async move |mut op: Operation| {
        let list = (0..count).map(|number| (number.to_string(), ()));
        assert_eq!(op.effects(list, Effect::repeatable(), 256, async |(), _| Ok(1)).await?.len(), count);
        Ok(op.complete(answer(201, "paid")).await?)
    });
    assert!(executed(&ran.await, "paid"));
}
