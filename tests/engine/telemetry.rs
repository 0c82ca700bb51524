//! One metric per decision.

use std::{assert_matches, time::Duration};

use idem::{
    BoxError, KeyId, KeyStore as _, Operation, StoredResponse,
    conformance::Call,
    engine::Answer,
    error::StoreErrorKind,
    store::{ClaimOutcome, ClaimRequest, StoredRequest},
    worker::{Handler, Report, Worker},
};
use metrics_util::debugging::{DebugValue, DebuggingRecorder, Snapshotter};
use serde_json::json;

use crate::{
    gateway::KEYED,
    rig::{LEASE, Rig, answer, at_most_once, id, pay, resumable, same},
};

/// Runs `test` on this thread with its own recorder, and returns the recorded counters.
fn counted(test: impl AsyncFnOnce(Rig)) -> Vec<(String, f64)> {
    let recorder = DebuggingRecorder::new();
    let snapshotter = recorder.snapshotter();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("builds");
    metrics::with_local_recorder(&recorder, || runtime.block_on(test(Rig::new())));
    metrics_of(&snapshotter)
}

fn metrics_of(snapshotter: &Snapshotter) -> Vec<(String, f64)> {
    let mut metrics: Vec<_> = snapshotter
        .snapshot()
        .into_vec()
        .into_iter()
        .map(|(key, _, _, value)| {
            let mut name = key.key().name().to_owned();
            for label in key.key().labels() {
                name.extend([" ", label.value()]);
            }
            #[expect(clippy::cast_precision_loss, reason = "small counts")]
            let value = match value {
                DebugValue::Counter(count) => count as f64,
                DebugValue::Gauge(value) => value.into_inner(),
                DebugValue::Histogram(values) => values.into_iter().map(f64::from).sum(),
            };
            (name, value)
        })
        .collect();
    metrics.sort_by(|left, right| left.0.cmp(&right.0));
    metrics
}

fn value(metrics: &[(String, f64)], name: &str) -> f64 {
    metrics.iter().find(|(metric, _)| metric == name).unwrap_or_else(|| panic!("no {name} in {metrics:?}")).1
}

/// A rolling deploy that adds a field is safe, and the counter pages a person.
#[test]
fn a_result_with_a_new_field_is_not_counted_as_corrupt() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Old {
        id: String,
    }
    for (stored, is_corrupt) in [(json!({"id": "ch_1", "fee": 0}), false), (json!({"id": 1}), true)] {
        let metrics = counted(async |rig| {
            let newer = async move |mut op: Operation| {
                op.effect("charge", KEYED, async |_| Ok(stored)).await?;
                Ok(answer(503, "come again"))
            };
            assert_matches!(rig.run(resumable(), newer).await, Ok(Answer::Unfinished));
            let older = async |mut op: Operation| {
                let _: Old = op.effect("charge", KEYED, async |_| panic!("it is called again")).await?;
                Ok(answer(201, "booked"))
            };
            assert!(rig.run(resumable(), older).await.is_err());
        });
        assert_eq!(metrics.iter().any(|(name, _)| name.starts_with("idem_corrupt_total")), is_corrupt);
    }
}

#[test]
fn claims_are_counted_by_outcome() {
    let metrics = counted(async |rig| {
        let released = rig.run(resumable(), async |_| Ok(idem::engine::Ending::Unfinished)).await;
        assert_matches!(released, Ok(Answer::Unfinished));
        rig.faulty.lose_reply(Call::Claim);
        let taken = rig.clone();
        let ran = rig.run(resumable(), async move |op: Operation| {
            assert_matches!(taken.run(resumable(), pay).await, Ok(Answer::InProgress { .. }));
            taken.clock.advance(LEASE);
            assert_matches!(taken.run(resumable(), pay).await, Ok(Answer::Executed(_)));
            pay(op).await
        });
        assert_matches!(ran.await, Ok(Answer::InProgress { .. }));
        assert_matches!(rig.run(resumable(), pay).await, Ok(Answer::Replayed(_)));
        let other = idem::Fingerprint::of("test").body(b"[]").finish();
        let mismatch = rig.engine.run(id(), other, &resumable().policy, pay).await;
        assert_matches!(mismatch, Ok(Answer::Mismatch));
        rig.faulty.fail(Call::Claim, StoreErrorKind::Unavailable);
        assert!(rig.run(resumable(), pay).await.is_err());
        rig.clock.advance(idem::Policy::RETENTION * 2);
        assert_matches!(rig.run(resumable(), pay).await, Ok(Answer::Executed(_)));
    });
    for outcome in
        ["new", "reissued", "in_progress", "taken_over", "replayed", "mismatch", "unavailable", "expired"]
    {
        assert!(
            (value(&metrics, &format!("idem_claims_total {outcome}")) - 1.0).abs() < 0.1,
            "{outcome} {metrics:?}"
        );
    }
    assert!((value(&metrics, "idem_ends_total completed") - 2.0).abs() < 0.1);
    assert!((value(&metrics, "idem_ends_total failed") - 1.0).abs() < 0.1);
    assert!((value(&metrics, "idem_claims_lost_total complete") - 1.0).abs() < 0.1);
    assert!((value(&metrics, "idem_unknown_total claim") - 1.0).abs() < 0.1);
}

#[test]
fn each_replay_is_counted_also_if_it_shares_or_needs_no_claim() {
    let metrics = counted(async |rig| {
        let waits = || resumable().wait(LEASE);
        let slow = async |op| {
            tokio::time::sleep(Duration::from_secs(1)).await;
            pay(op).await
        };
        let duplicates = futures_util::future::join_all((0..5).map(|_| rig.run(waits(), slow))).await;
        assert_eq!(duplicates.iter().filter(|it| matches!(it, Ok(Answer::Replayed(_)))).count(), 4);

        let (full, policy) = (rig.other().max_running(1), resumable().policy);
        let other_key = KeyId::new(id().scope().clone(), "other".parse().expect("valid"));
        let replay = async {
            tokio::time::sleep(Duration::from_millis(1)).await;
            full.run(id(), same(), &policy, pay).await
        };
        let (_, replayed) = tokio::join!(full.run(other_key, same(), &policy, slow), replay);
        assert_matches!(replayed, Ok(Answer::Replayed(_)));
    });
    assert!((value(&metrics, "idem_replays_total") - 5.0).abs() < 0.1, "{metrics:?}");
}

#[test]
fn stuck_records_are_gauged_with_their_age() {
    let metrics = counted(async |rig| {
        let left = rig.run::<_, _, StoredResponse>(at_most_once(), async |_| panic!("left")).await;
        assert!(left.is_err());
        rig.clock.advance(Duration::from_secs(7));
        assert_matches!(rig.run(at_most_once(), pay).await, Ok(Answer::InDoubt { .. }));
        Worker::new(&rig.store).pass().await.expect("memory answers");
    });
    for (name, expected) in [
        ("idem_stuck", 1.0),
        ("idem_in_doubt", 1.0),
        ("idem_stuck_oldest_seconds", 7.0),
        ("idem_panics_total", 1.0),
        ("idem_claims_total in_doubt", 1.0),
        ("idem_ends_total lease_released", 1.0),
    ] {
        assert!((value(&metrics, name) - expected).abs() < 0.1, "{name} {metrics:?}");
    }
}

#[test]
fn a_run_is_measured_against_its_lease() {
    let metrics = counted(async |rig| {
        let elapsed = rig.clone();
        let ran = rig.run(resumable(), async move |op: Operation| {
            elapsed.elapse(LEASE).await;
            pay(op).await
        });
        assert_matches!(ran.await, Ok(Answer::Executed(_)));
        rig.clock.advance(idem::Policy::RETENTION * 2);
        assert_eq!(Worker::new(&rig.store).pass().await.expect("memory answers").swept, 1);
    });
    assert!((value(&metrics, "idem_run_lease_ratio") - 1.0).abs() < 0.1);
    assert!((value(&metrics, "idem_run_seconds") - LEASE.as_secs_f64()).abs() < 1.0);
    assert!((value(&metrics, "idem_swept_total") - 1.0).abs() < 0.1);
}

#[test]
fn abandoned_operations_are_counted_by_their_outcome() {
    let metrics = counted(async |rig| {
        let asked = |route| StoredRequest::new(route, "order").expect("valid");
        for (number, asked) in
            [Some(asked("pay")), Some(asked("fail")), Some(asked("other")), None].into_iter().enumerate()
        {
            let id = KeyId::new(id().scope().clone(), format!("order-{number}").parse().expect("valid"));
            let mut request = ClaimRequest::new(id, same(), LEASE, Duration::from_hours(1)).expect("valid");
            request.request = asked;
            assert_matches!(rig.store.claim(&request).await, Ok(ClaimOutcome::Claimed(_)));
        }
        rig.clock.advance(LEASE + Worker::GRACE);
        let (engine, policy) = (rig.other(), resumable().policy);
        let fail = async |_: Operation, _| Err::<StoredResponse, BoxError>("no".into());
        let worker = Worker::new(&rig.store)
            .finish("pay", Handler::new(&engine, policy.clone(), Ok, |op, _| pay(op)))
            .finish("fail", Handler::new(&engine, policy, Ok, fail));
        let report = worker.pass().await.expect("memory answers");
        assert_eq!(report, Report { swept: 0, settled: 1, unsettled: 1 });
    });
    for outcome in ["settled", "unsettled"] {
        assert!((value(&metrics, &format!("idem_worker_total finish {outcome}")) - 1.0).abs() < f64::EPSILON);
    }
}

#[test]
fn a_run_that_goes_on_without_its_caller_is_counted_once() {
    let metrics = counted(async |rig| {
        (0..100).for_each(|_| rig.faulty.fail(Call::Complete, StoreErrorKind::Unavailable));
        assert!(rig.run(at_most_once(), pay).await.is_err());
        assert_eq!(rig.engine.drain(Duration::from_mins(5)).await, 0);
    });
    assert!(metrics.contains(&("idem_stalled_total".to_owned(), 1.0)), "{metrics:?}");
}
