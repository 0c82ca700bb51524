//! The work gets the value that its call returned, or an error, and never another value.

use std::{
    assert_matches,
    collections::{HashMap, HashSet},
    fmt::Debug,
};

use idem::{
    Effect, Error, Fault, Operation, Policy,
    admin::{Admin as _, Doubt, Notes},
    conformance::Call,
    engine::Answer,
    error::{ErrorKind, StoreErrorKind},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    gateway::{Does, Gateway, KEYED, ONCE, charge, charged, work_error},
    rig::{Ran, Rig, answer, decided, executed, resumable},
};

trait Value: Serialize + DeserializeOwned + Clone + PartialEq + Debug + Send + Sync + 'static {}
impl<T: Serialize + DeserializeOwned + Clone + PartialEq + Debug + Send + Sync + 'static> Value for T {}

async fn returns(rig: &Rig, effect: Effect, value: impl Value) -> Ran {
    rig.run(resumable(), async move |mut op: Operation| {
        assert_eq!(op.effect("charge", effect, async |_| Ok(value.clone())).await?, value);
        Ok(answer(503, "come again"))
    })
    .await
}

async fn survives(value: impl Value) {
    let rig = Rig::new();
    for _ in 0..2 {
        let ran = returns(&rig, KEYED, value.clone()).await;
        assert_matches!(ran, Ok(Answer::Unfinished));
    }
}

async fn is_in_doubt(value: impl Value) {
    for effect in [Effect::repeatable(), KEYED, ONCE] {
        let rig = Rig::new();
        assert_eq!(work_error(&returns(&rig, effect, value.clone()).await), Some(ErrorKind::Invalid));
        assert_matches!(returns(&rig, effect, value.clone()).await, Ok(Answer::InDoubt { .. }));
        let record = rig.record().await;
        let notes = Notes::of(&record);
        assert!(notes.was_done("charge") && notes.failure().is_some_and(|it| it.contains("succeeded")));
        assert!(Doubt::of(&record).expect("in doubt").did_not_happen("charge").is_err());
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Declined { id: u8 },
    Paid { id: u8 },
    Partly { id: u8, cents: u8 },
}

#[tokio::test(start_paused = true)]
async fn ordinary_values_survive() {
    survives((None::<u8>, Some("null".to_owned()), (), u128::MAX)).await;
    survives((0..50).map(|n| (n, (0..n).collect::<HashSet<u8>>())).collect::<HashMap<_, _>>()).await;
    survives(Untagged::Declined { id: 1 }).await;
    survives((1..500).map(|cents| f64::from(cents) / 100.0 * 1.19).collect::<Vec<_>>()).await;
    survives("x".repeat(17_000)).await;
}

#[tokio::test(start_paused = true)]
async fn a_call_whose_value_cannot_be_stored_is_not_made_again() {
    is_in_doubt(Some(())).await;
    is_in_doubt(vec![(1, Some(None::<u8>))]).await;
    is_in_doubt(Some(serde_json::Value::Null)).await;
    is_in_doubt(Some(f64::INFINITY)).await;
    is_in_doubt(f64::NAN).await;
    is_in_doubt(Untagged::Paid { id: 1 }).await;
    is_in_doubt(Some(Untagged::Partly { id: 1, cents: 2 })).await;
    is_in_doubt(HashMap::from([((1, 2), 3)])).await;
    is_in_doubt("x".repeat(Policy::MAX_RESULT)).await;
}

#[tokio::test(start_paused = true)]
async fn the_doubt_about_a_lost_value_outlasts_a_failed_write() {
    let rig = Rig::new();
    rig.faulty.pass(Call::Checkpoint);
    rig.faulty.fail(Call::Checkpoint, StoreErrorKind::Invalid);
    assert_eq!(work_error(&returns(&rig, KEYED, Some(())).await), Some(ErrorKind::Invalid));
    assert_matches!(returns(&rig, KEYED, Some(())).await, Ok(Answer::InDoubt { .. }));
}

async fn settle(rig: &Rig, finding: impl Value) {
    let seen = rig.record().await;
    let decision = Doubt::of(&seen).and_then(|doubt| doubt.happened("charge", &finding)?.resume());
    rig.store
        .resolve(&seen, &decision.expect("valid"), &decided(), Policy::RETENTION)
        .await
        .expect("written");
}

#[tokio::test(start_paused = true)]
async fn a_finding_that_does_not_decode_reopens_the_doubt() {
    for effect in [KEYED, ONCE] {
        let (rig, gateway) = (Rig::new(), Gateway::default());
        assert!(charge(&rig, &gateway, effect, Does::Hides).await.is_err());
        settle(&rig, 7).await;
        assert!(Notes::of(&rig.record().await).is_finding("charge"));
        assert_eq!(
            work_error(&charge(&rig, &gateway, effect, Does::Charges).await),
            Some(ErrorKind::Corrupt)
        );
        assert_matches!(charge(&rig, &gateway, effect, Does::Charges).await, Ok(Answer::InDoubt { .. }));
        assert!(Notes::of(&rig.record().await).expected("charge").is_some_and(|it| it.ends_with("String")));
        settle(&rig, "ch_7".to_owned()).await;
        assert!(charged(&charge(&rig, &gateway, effect, Does::Charges).await, "ch_7"));
        assert_eq!(gateway.calls().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_run_gets_the_recorded_decision() {
    let rig = Rig::new();
    for (balance, status) in [(100, 503), (0, 201)] {
        let ran = rig.run(resumable(), async move |mut op: Operation| {
            assert_eq!(op.has_effects(), balance == 0);
            assert!(op.record("has funds", balance >= 100).await?);
            Ok(answer(status, "paid"))
        });
        assert_eq!(executed(&ran.await, "paid"), status == 201);
    }
}

#[tokio::test(start_paused = true)]
async fn the_own_error_of_a_call_comes_back() {
    let rig = Rig::new();
    let ran = rig.run(resumable(), async |mut op: Operation| {
        let failed: Result<(), Error> =
            op.effect("charge", KEYED, async |_| Err(Fault::not_done(std::fmt::Error))).await;
        let error = failed.expect_err("failed").downcast::<std::io::Error>().expect_err("another type");
        assert_eq!(error.effect(), Some("charge"));
        assert_eq!(error.downcast().ok(), Some(std::fmt::Error));
        Ok(answer(402, "no"))
    });
    assert!(executed(&ran.await, "no"));
}

#[tokio::test(start_paused = true)]
async fn a_finding_cannot_outgrow_a_store_without_long_points() {
    let (rig, large) = (Rig::new(), || "x".repeat(220_000));
    let ran = rig.run(resumable(), async move |mut op: Operation| {
        for name in ["a", "b", "c", "d"] {
            op.record(name, large()).await?;
        }
        let _: String = op.effect("charge", ONCE, async |_| Err(Fault::unknown("lost"))).await?;
        Ok(answer(201, "paid"))
    });
    assert_eq!(work_error(&ran.await), Some(ErrorKind::EffectUnknown));
    let seen = rig.record().await;
    let resume = |finding: &str| Doubt::of(&seen)?.happened("charge", finding)?.resume();
    assert!(resume(&large()).is_err() && resume("ch_1").is_ok());
}
