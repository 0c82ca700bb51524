//! Delayed jobs.

use std::time::{Duration, SystemTime};

use idem_core::admin::copy::{Row, Table};

use super::scene::{
    DAY, HOUR, SLACK, Scene, WEEK, any_topic, assert_about, failure, last_failure, unknown_id,
};

const EARLY: &str = "a job runs before its time; check the unit of `not_before`, and `remaining_delay`";
const LATE: &str = "a job's time has come; check the unit of `not_before`, `remaining_delay`, and that \
    the store's clock starts at the time of day";

/// Checks that the store keeps back the delayed jobs, which have to be its only unpublished messages.
pub(super) async fn assert_kept_back(scene: &Scene) {
    let report = scene.relay().pass().await.expect("a pass");
    assert_eq!(scene.take_runs(), [0; 0], "{EARLY}");
    assert_eq!(report.claimed, 0, "a job is claimed before its `not_before`");
}

pub(super) async fn jobs_delay_is_kept(scene: &Scene) {
    // The longest delay does not fit into 32 bits of milliseconds.
    let delays = [(1, HOUR), (2, WEEK), (3, 400 * DAY)];
    scene.add(delays.map(|(number, delay)| scene.delayed(number, delay))).await;
    assert_kept_back(scene).await;
    let mut elapsed = Duration::ZERO;
    for (number, delay) in delays {
        scene.elapse(delay.saturating_sub(elapsed + SLACK)).await;
        scene.keys.sweep(100).await.expect("a sweep");
        scene.drains(&any_topic(), &[], "a job is claimed before its time").await;
        scene.elapse(2 * SLACK).await;
        scene.runs(&[number], LATE).await;
        elapsed = delay + SLACK;
    }
}

pub(super) async fn jobs_delay_in_the_past_means_now(scene: &Scene) {
    let times = [(1, SystemTime::UNIX_EPOCH), (2, SystemTime::UNIX_EPOCH + 10_000 * DAY)];
    scene.add(times.map(|(number, time)| scene.name.message_at(number, number, time).expect("valid"))).await;
    assert_about(scene.depth().await.oldest, Duration::ZERO, "the age of a job that was just added");
    scene.runs(&[1, 2], LATE).await;
}

pub(super) async fn jobs_delay_outlasts_an_early_claim(scene: &Scene) {
    let all = scene.add([1, 2, 3].map(|number| scene.delayed(number, WEEK))).await;
    assert_kept_back(scene).await;
    scene.elapse(DAY).await;
    scene.outbox.emit_again(&all).await.expect("a write");
    let [released, dead, _abandoned] = all;
    let claim = any_topic();
    // A store may also keep the jobs back in spite of `emit_again`.
    if !scene.claim(&claim).await.is_empty() {
        scene.release(&claim, &[released]).await;
        scene.fail(&claim, &[last_failure(dead, 1)]).await;
        scene.outbox.retry_dead_letters(&[dead]).await.expect("a write");
    }
    scene.elapse(DAY).await;
    scene.runs(&[], EARLY).await;
    scene.elapse((5 * DAY).saturating_sub(SLACK)).await;
    scene.drains(&any_topic(), &[], "`remaining_delay` was too short").await;
    scene.elapse(2 * SLACK).await;
    scene.runs(&[1, 2, 3], LATE).await;
}

pub(super) async fn jobs_delay_is_no_backlog(scene: &Scene) {
    let [overdue, _] = scene.add([scene.delayed(1, DAY), scene.delayed(2, WEEK)]).await;
    assert_kept_back(scene).await;
    scene.elapse(HOUR).await;
    let depth = scene.depth().await;
    assert_eq!((depth.waiting, depth.oldest), (0, Duration::ZERO), "a job waits before its time");
    scene.elapse(DAY).await;
    let assert_waits = async |state: &str| {
        let depth = scene.depth().await;
        assert_eq!(depth.waiting, 1, "the time of one job has come, and it is {state}");
        assert_about(depth.oldest, HOUR, "the age counts from the job's time");
    };
    assert_waits("due").await;
    let claim = scene.hold().await;
    assert_waits("claimed").await;
    scene.fail(&claim, &[failure(overdue, 1, HOUR)]).await;
    assert_waits("failing").await;
    scene.drains(&any_topic(), &[], "a delayed job is due before its `retry_after`").await;
}

pub(super) async fn jobs_delay_survives_a_copy(scene: &Scene) {
    let message = scene.delayed(1, WEEK);
    let time = message.not_before().expect("a time");
    let [original] = scene.add([message]).await;
    assert_kept_back(scene).await;
    let rows = scene.keys.export_rows(Table::Outbox, None).await;
    let Some(mut rows) = scene.optional("export_rows", rows) else { return };
    let [Row::Message(row)] = &mut rows[..] else { panic!("one job is exported as {rows:?}") };
    let rounding = row.created_at.duration_since(time).expect("`created_at` is before the job's time");
    assert_about(rounding, Duration::ZERO, "`created_at` is after the job's time");
    let copy = unknown_id();
    row.id = copy.uuid();
    let Some(()) = scene.optional("import_rows", scene.keys.import_rows(&rows).await) else { return };
    scene.elapse(WEEK.saturating_sub(SLACK)).await;
    scene.drains(&any_topic(), &[], "an imported job is claimed before its time").await;
    assert_eq!(scene.depth().await.waiting, 0, "an imported job has lost its `created_at`");
    scene.elapse(2 * SLACK).await;
    scene.drains(&any_topic(), &[original, copy], LATE).await;
}
