//! What gauges and the list of dead letters show.

use std::time::Duration;

use idem_core::outbox::Depth;

use super::scene::{DAY, HOUR, Scene, assert_about, error_of, event, failure, last_failure, ordered};

pub(super) async fn jobs_depth_counts_each_state(scene: &Scene) {
    assert_eq!(scene.depth().await, Depth { waiting: 0, dead: 0, oldest: Duration::ZERO }, "an empty outbox");
    let [published, dead] = scene.add([event("t"), ordered("t", "k")]).await;
    let claim = scene.hold().await;
    scene.publish(&claim, &[published]).await;
    scene.fail(&claim, &[last_failure(dead, 1)]).await;
    scene.elapse(HOUR).await;
    assert_eq!(scene.depth().await, Depth { waiting: 0, dead: 1, oldest: Duration::ZERO }, "nothing waits");

    let [failed] = scene.add([scene.job(1)]).await;
    scene.elapse(HOUR).await;
    let [_claimed] = scene.add([scene.job(2)]).await;
    scene.elapse(HOUR).await;
    scene.fail(&scene.hold().await, &[failure(failed, 1, DAY)]).await;
    let [_due, _held_up] = scene.add([event("t"), ordered("t", "k")]).await;
    let depth = scene.depth().await;
    assert_eq!((depth.waiting, depth.dead), (4, 1), "failed, claimed, due and held-up messages all wait");
    assert_about(depth.oldest, 2 * HOUR, "the age counts from adding, whatever was tried since");
}

pub(super) async fn jobs_dead_letters_are_listed(scene: &Scene) {
    let [second, third, first, failed] = scene.add(["b", "a", "c", "d"].map(event)).await;
    let mut earlier = failure(first, 1, Duration::ZERO);
    "an earlier error".clone_into(&mut earlier.error);
    scene.fail(&scene.hold().await, &[earlier, failure(failed, 30, 2 * DAY)]).await;
    scene.elapse(DAY).await;
    // Each has its topic, its tries, and the hours for which it is dead in the end.
    let expected = [(first, "c", 20, 3), (second, "b", 1, 2), (third, "a", 7, 1)];
    for (id, _, tries, hours) in expected {
        let mut last = last_failure(id, tries);
        last.retry_after = hours * DAY;
        scene.fail(&scene.hold().await, &[last]).await;
        scene.elapse(HOUR).await;
    }
    for (limit, count) in [(100, 3), (2, 2)] {
        let letters = scene.outbox.dead_letters(limit).await.expect("a read");
        assert_eq!(letters.len(), count, "of three dead letters, with a limit of {limit}");
        for (letter, (id, topic, tries, hours)) in letters.into_iter().zip(expected) {
            assert_eq!((letter.id, &*letter.topic), (id, topic), "the longest dead comes first");
            assert_eq!((letter.tries, letter.error), (tries, error_of(id)), "the tries and the last error");
            assert_eq!(letter.operation, None, "no operation has emitted it");
            assert_about(letter.dead_for, hours * HOUR, "`dead_for` counts from the last failure");
        }
    }
}
