//! Operations in doubt that are settled effect by effect.

use std::assert_matches;

use idem::{
    Effect, Operation, Policy, StoredResponse,
    admin::{Admin, Decision, Doubt},
    engine::{Answer, RunError},
};

use crate::rig::{LEASE, Ran, Rig, answer, at_most_once, decided, executed, pay, resumable};

const ONCE: Effect = Effect::at_most_once();

/// Sends two messages. The call of the second one fails with an unknown outcome.
async fn notify(rig: &Rig, breaks: bool) -> Ran {
    rig.run(resumable(), async move |mut op: Operation| {
        let first: u32 = op.effect("sms", ONCE, async |_| Ok(1)).await?;
        let second: u32 = op
            .effect("mail", ONCE, async |_| {
                if breaks { Err(std::io::Error::other("the connection broke").into()) } else { Ok(2) }
            })
            .await?;
        Ok(op.complete(StoredResponse::json(201, &[first, second])?).await?)
    })
    .await
}

async fn in_doubt() -> Rig {
    let rig = Rig::new();
    assert_matches!(notify(&rig, true).await, Err(RunError::Work(_)));
    rig.clock.advance(LEASE);
    assert_matches!(notify(&rig, false).await, Ok(Answer::InDoubt { .. }));
    rig
}

#[tokio::test(start_paused = true)]
async fn the_next_run_gets_the_result_of_an_effect_that_happened() {
    let rig = in_doubt().await;
    let seen = rig.record().await;
    let doubt = Doubt::of(&seen).expect("in doubt");
    assert_eq!(doubt.open(), ["mail"], "the other one is recorded");
    let decision = doubt.happened("mail", &7).and_then(Doubt::resume).expect("settled");
    rig.store.resolve(&seen, &decision, &decided(), Policy::RETENTION).await.expect("as it was seen");
    assert!(executed(&notify(&rig, true).await, "[1,7]"), "neither is called again");
}

#[tokio::test(start_paused = true)]
async fn an_effect_that_did_not_happen_is_called_by_the_next_run() {
    let rig = in_doubt().await;
    let seen = rig.record().await;
    let decision = Doubt::of(&seen).and_then(|doubt| doubt.did_not_happen("mail")).and_then(Doubt::resume);
    rig.store
        .resolve(&seen, &decision.expect("settled"), &decided(), Policy::RETENTION)
        .await
        .expect("as it was seen");
    assert!(executed(&notify(&rig, false).await, "[1,2]"));
}

/// Otherwise the first message would be sent once more.
#[tokio::test(start_paused = true)]
async fn a_decision_that_nothing_happened_is_refused_where_an_effect_is_recorded() {
    let rig = in_doubt().await;
    let seen = rig.record().await;
    let refused = rig
        .store
        .resolve(&seen, &Decision::NotDone, &decided(), Policy::RETENTION)
        .await
        .expect_err("it is refused");
    assert_eq!(refused.kind(), idem::error::StoreErrorKind::Invalid);
    assert!(refused.to_string().contains("`Doubt`"), "it says what to do: {refused}");
    assert_eq!(rig.record().await, seen, "nothing is written");
}

#[tokio::test(start_paused = true)]
async fn nothing_resumes_while_an_effect_is_not_settled() {
    let rig = in_doubt().await;
    let seen = rig.record().await;
    let refused =
        |doubt: Result<Decision, idem::error::Invalid>| doubt.map_err(|invalid| invalid.field()).err();
    let doubt = || Doubt::of(&seen).expect("in doubt");
    assert_eq!(refused(doubt().resume()), Some("effects in doubt"));
    assert_eq!(
        refused(doubt().happened("sms", &1).and_then(Doubt::resume)),
        Some("effect"),
        "it is not open"
    );
    assert_eq!(
        refused(doubt().happened("mail", &"x".repeat(Policy::MAX_RESULT)).and_then(Doubt::resume)),
        Some("result")
    );
    let key = doubt().provider_key("mail");
    assert_ne!(key, doubt().provider_key("sms"));
}

#[tokio::test(start_paused = true)]
async fn the_look_up_asks_with_the_key_that_the_provider_was_shown() {
    let rig = Rig::new();
    let (tell, told) = tokio::sync::oneshot::channel();
    let ran = rig.run(resumable(), async move |mut op: Operation| {
        op.effect("mail", ONCE, async |key| {
            tell.send(key).expect("the test waits");
            Err::<(), _>(std::io::Error::other("the connection broke").into())
        })
        .await?;
        Ok(answer(201, ""))
    });
    assert_matches!(ran.await, Err(RunError::Work(_)));
    rig.clock.advance(LEASE);
    let seen = rig.record().await;
    assert_eq!(Doubt::of(&seen).expect("in doubt").provider_key("mail"), told.await.expect("called"));
}

#[tokio::test(start_paused = true)]
async fn a_handler_as_a_whole_is_completed_or_did_not_happen() {
    let rig = Rig::new();
    let ran = rig.run(at_most_once(), async |_| Err::<StoredResponse, _>("it broke".into())).await;
    assert_matches!(ran, Err(RunError::Work(_)));
    rig.clock.advance(LEASE);
    let seen = rig.record().await;
    assert_eq!(Doubt::of(&seen).map_err(|invalid| invalid.field()).err(), Some("record"), "it has no name");
    rig.store
        .resolve(&seen, &Decision::NotDone, &decided(), Policy::RETENTION)
        .await
        .expect("as it was seen");
    assert!(executed(&rig.run(at_most_once(), pay).await, "paid"));
}
