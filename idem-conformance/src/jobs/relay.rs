//! A real relay on the store, and the calls that only a relay makes.

use std::{iter::from_fn, pin::pin, time::Duration};

use futures_util::future::{BoxFuture, Either, select};
use idem_core::{
    Effect, Fault, JobName, Operation,
    outbox::{Cursor, MemoryPublisher, OutboxStore},
    store::Repeat,
};
use tokio::time::timeout;

use super::{
    delays::assert_kept_back,
    scene::{DAY, HOUR, SLACK, Scene, WEEK, event, failure, last_failure, ordered, sorted},
    transactions::finish,
};
use crate::bench::{answer, key, point};

type Wait = for<'a> fn(&'a dyn OutboxStore, &'a mut Cursor) -> BoxFuture<'a, ()>;

pub(super) async fn jobs_relay_runs_each_once(scene: &Scene) {
    scene.add([scene.delayed(9, WEEK)]).await;
    assert_kept_back(scene).await;
    scene.hooks.add(vec![scene.job(8)], false).await;
    let [_, announcement, ..] = scene.add([scene.job(1), event("t"), scene.job(2), scene.job(1)]).await;
    let (publisher, mut events) = MemoryPublisher::bounded(100);
    let relay = scene.relay_to(publisher);
    // The two messages of one job may meet, and one of them is then tried again.
    for _ in 0..3 {
        relay.pass().await.expect("a pass");
        scene.elapse(DAY).await;
    }
    assert_eq!(sorted(&scene.take_runs()), [1, 2], "the committed jobs that are due");
    let received: Vec<_> = from_fn(|| events.try_recv().ok()).map(|it| it.id()).collect();
    assert_eq!(received, [announcement], "the publisher gets the event, and no job");
    scene.elapse(4 * DAY + SLACK).await;
    scene.runs(&[9], "the delayed job, after its week").await;
    let depth = scene.depth().await;
    assert_eq!((depth.waiting, depth.dead), (0, 0), "no message is left");
}

pub(super) async fn jobs_relay_passes_a_backlog(scene: &Scene) {
    let [dead] = scene.add([ordered("t", "blocked")]).await;
    scene.fail(&scene.hold().await, &[last_failure(dead, 1)]).await;
    // A store may remember where a backlog of 2,000 ends, and begin its later searches there.
    scene.hooks.add(vec![ordered("t", "blocked"); 2_100], true).await;
    for number in 0..4 {
        scene.add([scene.job(number).ordered_by("k").expect("an order key"), ordered("t", "k")]).await;
    }
    scene.elapse(HOUR).await;
    let (publisher, _events) = MemoryPublisher::bounded(10_000);
    let report = scene.relay_to(publisher).pass().await.expect("a pass");
    assert_eq!(scene.take_runs(), [0, 1, 2, 3], "the jobs behind the backlog, in their order");
    assert_eq!(report.published, 8, "the jobs and events behind the backlog");
}

pub(super) async fn jobs_relay_sees_abandoned_claims(scene: &Scene) {
    let all = scene.add([1, 2, 3].map(|number| scene.job(number))).await;
    let [failed, released, _abandoned] = all;
    scene.fail(&scene.hold().await, &all.map(|id| failure(id, 1, Duration::ZERO))).await;
    let claim = scene.hold().await;
    scene.fail(&claim, &[failure(failed, 2, Duration::ZERO)]).await;
    scene.release(&claim, &[released]).await;
    scene.elapse(HOUR).await;
    // All have had their tries, so the relay gives up exactly those that are reported as abandoned.
    let report = scene.relay().max_tries(1).pass().await.expect("a pass");
    assert_eq!(sorted(&scene.take_runs()), [1, 2], "only the third job was abandoned");
    assert_eq!(report.dead, 1, "the abandoned job becomes a dead letter");
}

pub(super) async fn jobs_relay_keeps_open_jobs(scene: &Scene) {
    if scene.optional("key_status", scene.keys.key_status(&key("jobs", "any")).await).is_none() {
        return;
    }
    let name: JobName<u32, u32> = JobName::new("charge");
    let job = name.job(&scene.engine, (), async |mut op: Operation, (), number| {
        if number == 1 {
            let call = async |_| Err::<(), _>(Fault::unknown("no reply"));
            op.effect("charge", Effect::at_most_once(), call).await?;
        }
        Err("the job fails".into())
    });
    let [_open, failed] = scene.add([1, 2].map(|number| name.message(number, number).expect("valid"))).await;
    for _ in 0..3 {
        scene.relay().job(&job).max_tries(2).pass().await.expect("a pass");
        scene.elapse(HOUR).await;
    }
    let dead = scene.outbox.dead_letters(100).await.expect("a read");
    let dead: Vec<_> = dead.iter().map(|it| (it.id, it.tries)).collect();
    assert_eq!(dead, [(failed, 2)], "only the failed job is a dead letter; check `key_status`");
    assert_eq!(scene.depth().await.waiting, 1, "the message of the open job waits");
}

pub(super) async fn jobs_in_progress_means_not_ended(scene: &Scene) {
    let keys = &scene.keys;
    drop(scene.claim_key(key("jobs", "expired lease")).await);
    let in_doubt = scene.claim_key(key("jobs", "in doubt")).await;
    keys.checkpoint(&in_doubt, &point(1, "charge"), Repeat::Never).await.expect("a write");
    scene.elapse(WEEK).await;
    drop(scene.claim_key(key("jobs", "running")).await);
    keys.release(&scene.claim_key(key("jobs", "failed")).await, DAY).await.expect("a write");
    keys.complete(&scene.claim_key(key("jobs", "completed")).await, &answer(""), DAY).await.expect("a write");
    let is_in_progress = async |id| scene.outbox.is_in_progress(&id).await.expect("a read");
    for (scope, name) in [("jobs", "failed"), ("jobs", "completed"), ("jobs", "new"), ("other", "running")] {
        assert!(!is_in_progress(key(scope, name)).await, "it is true for the key `{name}` in `{scope}`");
    }
    for name in ["running", "expired lease", "in doubt"] {
        assert!(is_in_progress(key("jobs", name)).await, "it is false for the key `{name}`");
    }
}

/// Calls a method until it waits. A few calls may return without a cause.
async fn assert_waits(scene: &Scene, cursor: &mut Cursor, wait: Wait) {
    for _ in 0..20 {
        // A slow machine can only make a call look as if it waited.
        if timeout(Duration::from_millis(10), wait(&*scene.outbox, cursor)).await.is_err() {
            return;
        }
    }
    panic!("it returns at once again and again, so an idle relay would never rest");
}

pub(super) async fn jobs_commit_wakes_the_relay(scene: &Scene) {
    // Only time tells the default from a slow wake-up, so a store that must have the method gets more of it.
    let patience = Duration::from_secs(if scene.hooks.may_lack("wait_for_jobs") { 1 } else { 60 });
    let mut cursor = Cursor::default();
    for is_operation in [false, false, true] {
        assert_waits(scene, &mut cursor, |store, cursor| store.wait_for_jobs(cursor)).await;
        let messages = [event("t"), scene.job(1), event("t")];
        let commit = async {
            if is_operation {
                return finish(scene, &scene.engine, messages.into()).await.is_some();
            }
            scene.add(messages).await;
            true
        };
        // The wait begins before the commit, and its time limit after it, since a commit may be slow.
        let is_missed = match select(scene.outbox.wait_for_jobs(&mut cursor), pin!(commit)).await {
            Either::Left(((), commit)) => {
                commit.await;
                false
            }
            Either::Right((is_committed, wait)) => is_committed && timeout(patience, wait).await.is_err(),
        };
        if is_missed {
            return scene.skip("wait_for_jobs");
        }
    }
}

pub(super) async fn jobs_idle_listener_waits(scene: &Scene) {
    assert_waits(scene, &mut Cursor::default(), |store, cursor| store.wait_for_messages(cursor)).await;
}
