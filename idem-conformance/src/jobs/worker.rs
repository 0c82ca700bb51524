//! What the worker relies on in a store with an outbox.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use idem_core::{error::StoreErrorKind, outbox::INBOX_RETENTION, store::ClaimOutcome};
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};

use super::scene::{DAY, SLACK, Scene, WEEK, any_topic, request};
use crate::bench::{answer, key};

pub(super) async fn jobs_sweep_counts_every_row(scene: &Scene) {
    let names = ["a", "b", "c"];
    let messages = scene.add_jobs(3).await;
    scene.drain(&any_topic()).await;
    for name in names {
        let claim = scene.claim_key(key("jobs", name)).await;
        scene.keys.complete(&claim, &answer(""), DAY).await.expect("a write");
    }
    let mut left = 6;
    for name in names {
        if !scene.hooks.add_marker(name).await {
            scene.skip("add_marker");
            break;
        }
        left += 1;
    }
    scene.elapse(DAY.saturating_sub(SLACK)).await;
    assert_eq!(scene.keys.sweep(100).await.expect("a sweep"), 0, "nothing has expired yet");
    scene.elapse(INBOX_RETENTION).await;
    while left > 0 {
        let swept = scene.keys.sweep(2).await.expect("a sweep");
        assert_eq!(swept, left.min(2), "the count of a sweep with a limit of 2, of {left} expired rows");
        left -= swept;
    }
    assert_eq!(scene.keys.sweep(2).await.expect("a sweep"), 0, "nothing is left");
    assert_eq!(scene.outbox.emit_again(&messages).await.expect("a write"), 0, "expired messages are left");
}

/// Keeps the bits of the gauge `idem_outbox_waiting`, and drops all other metrics.
#[derive(Default)]
struct WaitingGauge(Arc<AtomicU64>);

impl Recorder for WaitingGauge {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        Counter::noop()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        if key.name() == "idem_outbox_waiting" {
            Gauge::from_arc(Arc::<AtomicU64>::clone(&self.0))
        } else {
            Gauge::noop()
        }
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

pub(super) async fn jobs_sweep_measures_the_outbox(scene: &Scene) {
    scene.add_jobs(2).await;
    let gauge = WaitingGauge::default();
    let mut sweep = scene.keys.sweep(100);
    let recorded = poll_fn(|context| metrics::with_local_recorder(&gauge, || sweep.as_mut().poll(context)));
    recorded.await.expect("a sweep");
    let is_set = gauge.0.load(Ordering::Relaxed) == 2_f64.to_bits();
    assert!(is_set, "the task that sweeps has not set `idem_outbox_waiting` to the two waiting jobs");
}

pub(super) async fn jobs_damaged_record_hides_no_other(scene: &Scene) {
    let [before, damaged, after, ended] = ["a", "b", "c", "d"].map(|name| key("jobs", name));
    for id in [&before, &damaged, &after] {
        drop(scene.claim_key(id.clone()).await);
    }
    scene.keys.complete(&scene.claim_key(ended).await, &answer(""), DAY).await.expect("a write");
    scene.elapse(WEEK).await;
    if !scene.hooks.damage_record(&damaged).await {
        return scene.skip("damage_record");
    }
    let stuck = scene.keys.stuck(100).await.expect("`stuck` must log a damaged record, and go on");
    let is_listed = |id| stuck.iter().any(|it| it.id == id);
    assert!(is_listed(before) && is_listed(after), "a damaged record hides another: {stuck:?}");
    let swept = scene.keys.sweep(100).await.expect("`sweep` must go on after a damaged record");
    assert_eq!(swept, 1, "a sweep takes the expired record, and leaves the damaged one");
    sweep_passes_a_damaged_expired_record(scene).await;
    damaged_response_is_not_missing(scene).await;
}

/// A request whose record counts as missing runs a second time.
async fn damaged_response_is_not_missing(scene: &Scene) {
    let id = key("jobs", "answered");
    scene.keys.complete(&scene.claim_key(id.clone()).await, &answer("paid"), WEEK).await.expect("a write");
    if !scene.hooks.damage_record(&id).await {
        return scene.skip("damage_record");
    }
    let found = scene.keys.find(&id).await;
    let is_corrupt = found.as_ref().is_err_and(|error| error.kind() == StoreErrorKind::Corrupt);
    assert!(is_corrupt, "`find` must fail with `Corrupt` for a damaged record: {found:?}");
    match scene.keys.claim(&request(id)).await {
        Err(error) if error.kind() == StoreErrorKind::Corrupt => {}
        // A replay need not read the part that is damaged.
        Ok(ClaimOutcome::Completed(response)) if response == answer("paid") => {}
        other => panic!("`claim` must fail with `Corrupt` for a damaged record: {other:?}"),
    }
}

async fn sweep_passes_a_damaged_expired_record(scene: &Scene) {
    let ids = ["e", "f", "g", "h", "i"].map(|name| key("jobs", name));
    for id in &ids {
        scene.keys.complete(&scene.claim_key(id.clone()).await, &answer(""), DAY).await.expect("a write");
    }
    scene.elapse(WEEK).await;
    let [_, _, damaged, _, _] = &ids;
    if !scene.hooks.damage_record(damaged).await {
        return scene.skip("damage_record");
    }
    let swept =
        scene.keys.sweep(100).await.expect("`sweep` must go on after a damaged record that has expired");
    // The damaged record may go or stay.
    assert!(
        (4..=5).contains(&swept),
        "a sweep takes the four expired records beside a damaged one, not {swept}"
    );
}
