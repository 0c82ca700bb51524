//! What each write does to a message in each state, and to the messages that it does not name.

use std::{collections::HashMap, time::Duration};

use idem_core::outbox::{BatchRequest, MessageId};

use super::scene::{DAY, HOUR, SLACK, Scene, any_topic, failure, last_failure, sorted, tries, unknown_id};
use State::{Claimed, ClaimedByOther, Dead, Deleted, Due, Failed, Published};

/// The state of a message, with the tries that have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Due(u32),
    Claimed(u32),
    ClaimedByOther,
    /// It waits for its next try.
    Failed(u32),
    Dead(u32),
    Published,
    Deleted,
}

const STATES: [State; 7] = [Due(0), Due(2), Claimed(2), ClaimedByOther, Failed(3), Dead(5), Published];

/// Two messages in each of the [`STATES`], of which a write names one.
struct Messages<'s> {
    scene: &'s Scene,
    named: [MessageId; 7],
    unnamed: [MessageId; 7],
    /// The claim that holds the messages in the state `Claimed`, and that has ended the others.
    claim: BatchRequest,
    other: BatchRequest,
}

impl<'s> Messages<'s> {
    async fn arrange(scene: &'s Scene) -> Self {
        let foreign = scene.add([scene.job(0), scene.job(0)]).await;
        let other = scene.hold().await;
        let one = scene.add([0; 5].map(|number| scene.job(number))).await;
        let two = scene.add([0; 5].map(|number| scene.job(number))).await;
        let failures: Vec<_> = one.iter().chain(&two).map(|id| failure(*id, 2, Duration::ZERO)).collect();
        scene.fail(&scene.hold().await, &failures).await;
        let claim = scene.hold().await;
        let spread = async |[released, claimed, failed, dead, published]: [MessageId; 5], foreign| {
            scene.release(&claim, &[released]).await;
            let mut last = last_failure(dead, 5);
            last.retry_after = HOUR / 4;
            scene.fail(&claim, &[failure(failed, 3, HOUR / 4), last]).await;
            scene.publish(&claim, &[published]).await;
            let [new] = scene.add([scene.job(0)]).await;
            [new, released, claimed, foreign, failed, dead, published]
        };
        let named = spread(one, foreign[0]).await;
        let unnamed = spread(two, foreign[1]).await;
        Self { scene, named, unnamed, claim, other }
    }

    /// Returns the ids for the write. One of them belongs to no message.
    fn ids(&self) -> Vec<MessageId> {
        [unknown_id()].into_iter().chain(self.named).collect()
    }

    /// Finds out the state of each message, only through methods that every outbox has.
    async fn states(&self) -> HashMap<MessageId, State> {
        let Self { scene, claim, other, .. } = self;
        let all = [self.named, self.unnamed].concat();
        let mut states = HashMap::new();
        let mut note = |found: Vec<(MessageId, u32)>, state: fn(u32) -> State| {
            for (id, tries) in found {
                let earlier = states.insert(id, state(tries));
                assert_eq!(earlier, None, "a message is also {:?}", state(tries));
            }
        };
        let dead = scene.outbox.dead_letters(100).await.expect("a read");
        note(dead.iter().map(|it| (it.id, it.tries)).collect(), Dead);
        note(tries(&scene.claim(&any_topic()).await), Due);
        scene.outbox.release_messages(claim.token, &all).await.expect("a write");
        note(tries(&scene.claim(&any_topic()).await), Claimed);
        scene.outbox.release_messages(other.token, &all).await.expect("a write");
        note(tries(&scene.claim(&any_topic()).await), |_| ClaimedByOther);
        scene.elapse(HOUR / 2).await;
        note(tries(&scene.claim(&any_topic()).await), Failed);
        for id in all {
            let exists = scene.outbox.emit_again(&[id]).await.expect("a write") > 0;
            states.entry(id).or_insert(if exists { Published } else { Deleted });
        }
        states
    }

    /// Checks the states after a write. `change` gives the new state of each message that the write counts.
    async fn check(&self, count: u64, change: fn(State) -> Option<State>) {
        let states = self.states().await;
        for ((before, named), unnamed) in STATES.into_iter().zip(self.named).zip(self.unnamed) {
            assert_eq!(states.get(&unnamed), Some(&before), "a message has changed that was not named");
            let expected = change(before).unwrap_or(before);
            assert_eq!(states.get(&named), Some(&expected), "a named message that was {before:?}");
        }
        assert_eq!(count, STATES.into_iter().filter_map(change).count() as u64, "the count of the write");
    }
}

pub(super) async fn jobs_publishing_needs_the_claim(scene: &Scene) {
    let messages = Messages::arrange(scene).await;
    let count = scene.outbox.mark_published(messages.claim.token, &messages.ids(), DAY).await;
    messages.check(count.expect("a write"), |state| matches!(state, Claimed(_)).then_some(Published)).await;
}

pub(super) async fn jobs_deleting_needs_the_claim(scene: &Scene) {
    let messages = Messages::arrange(scene).await;
    let count = scene.outbox.mark_published(messages.claim.token, &messages.ids(), Duration::ZERO).await;
    messages.check(count.expect("a write"), |state| matches!(state, Claimed(_)).then_some(Deleted)).await;
}

pub(super) async fn jobs_failing_needs_the_claim(scene: &Scene) {
    let messages = Messages::arrange(scene).await;
    let failures: Vec<_> = messages.ids().into_iter().map(|id| failure(id, 7, HOUR / 4)).collect();
    let marked = scene.outbox.mark_failed(messages.claim.token, &failures).await.expect("a write");
    messages.check(marked.len() as u64, |state| matches!(state, Claimed(_)).then_some(Failed(7))).await;
    let [_, _, claimed, ..] = messages.named;
    assert_eq!(marked, [claimed], "the returned ids");
}

pub(super) async fn jobs_releasing_needs_the_claim(scene: &Scene) {
    let messages = Messages::arrange(scene).await;
    let count = scene.outbox.release_messages(messages.claim.token, &messages.ids()).await;
    messages.check(count.expect("a write"), |state| matches!(state, Claimed(_)).then_some(Due(2))).await;
}

pub(super) async fn jobs_token_outlasts_its_lease(scene: &Scene) {
    let [deleted, published, failed, released] =
        scene.add([0, 1, 2, 3].map(|number| scene.job(number))).await;
    let claim = scene.hold().await;
    scene.elapse(DAY).await;
    scene.keys.sweep(100).await.expect("a sweep");
    let count = scene.outbox.mark_published(claim.token, &[deleted], Duration::ZERO).await;
    assert_eq!(count.expect("a write"), 1, "a slow relay cannot end a message that nobody has taken over");
    scene.publish(&claim, &[published]).await;
    scene.fail(&claim, &[failure(failed, 1, HOUR)]).await;
    scene.release(&claim, &[released]).await;
    assert_eq!(tries(&scene.claim(&any_topic()).await), [(released, 0)], "only the released job is due");
}

pub(super) async fn jobs_emitting_again_spares_claims(scene: &Scene) {
    let messages = Messages::arrange(scene).await;
    assert_eq!(scene.outbox.emit_again(&[]).await.expect("a write"), 0, "an empty list names nothing");
    let count = scene.outbox.emit_again(&messages.ids()).await.expect("a write");
    let change = |state| Some(if matches!(state, Claimed(_) | ClaimedByOther) { state } else { Due(0) });
    messages.check(count, change).await;
}

pub(super) async fn jobs_retry_takes_dead_letters(scene: &Scene) {
    let messages = Messages::arrange(scene).await;
    scene.outbox.retry_dead_letters(&[]).await.expect("a write of nothing");
    let count = scene.outbox.retry_dead_letters(&messages.ids()).await.expect("a write");
    messages.check(count, |state| matches!(state, Dead(_)).then_some(Due(0))).await;
}

pub(super) async fn jobs_discard_takes_dead_letters(scene: &Scene) {
    let messages = Messages::arrange(scene).await;
    scene.outbox.discard_dead_letters(&[]).await.expect("a write of nothing");
    let count = scene.outbox.discard_dead_letters(&messages.ids()).await.expect("a write");
    messages.check(count, |state| matches!(state, Dead(_)).then_some(Deleted)).await;
}

pub(super) async fn jobs_discard_takes_the_unpublished(scene: &Scene) {
    let delayed = scene.add([scene.delayed(1, DAY)]).await;
    let discarded = scene.outbox.discard_messages(&delayed).await.expect("a write");
    assert_eq!(discarded, 1, "a delayed job can be discarded before its time");
    let messages = Messages::arrange(scene).await;
    scene.outbox.discard_messages(&[]).await.expect("a write of nothing");
    let count = scene.outbox.discard_messages(&messages.ids()).await.expect("a write");
    messages.check(count, |state| (state != Published).then_some(Deleted)).await;
}

pub(super) async fn jobs_failures_keep_their_values(scene: &Scene) {
    let [late, dead, soon] = scene.add([0, 1, 2].map(|number| scene.job(number))).await;
    scene.elapse(DAY).await;
    let claim = scene.hold().await;
    // A relay defers an early job by the whole rest of its delay, and takes its try back.
    let failures =
        [failure(late, 0, 400 * DAY + HOUR / 4), last_failure(dead, 2), failure(soon, 300, HOUR / 4)];
    scene.fail(&claim, &failures).await;
    for (id, count, wait) in [(soon, 300, HOUR / 4), (late, 0, 400 * DAY)] {
        scene.elapse(wait.saturating_sub(SLACK)).await;
        scene.drains(&any_topic(), &[], "a message is due before its `retry_after`").await;
        scene.elapse(SLACK).await;
        let claim = any_topic();
        assert_eq!(tries(&scene.claim(&claim).await), [(id, count)], "after `retry_after`, with its `tries`");
        scene.publish(&claim, &[id]).await;
    }
    assert_eq!(scene.depth().await.dead, 1, "dead letters");
}

pub(super) async fn jobs_writes_take_long_lists(scene: &Scene) {
    const COUNT: u32 = 1_100;
    let count = u64::from(COUNT);
    let all = scene.add_jobs(COUNT).await;
    assert_eq!(scene.depth().await.waiting, count, "waiting messages");
    scene.release(&scene.hold().await, &all).await;
    let failures: Vec<_> = all.iter().map(|id| last_failure(*id, 1)).collect();
    scene.fail(&scene.hold().await, &failures).await;
    assert_eq!(scene.depth().await.dead, count, "dead letters");
    let dead = scene.outbox.dead_letters(COUNT).await.expect("a read");
    let dead: Vec<_> = dead.iter().map(|it| it.id).collect();
    assert!(sorted(&dead) == sorted(&all), "{} dead letters are listed", dead.len());
    assert_eq!(scene.outbox.retry_dead_letters(&all).await.expect("a write"), count, "retried");
    scene.publish(&scene.hold().await, &all).await;
    assert_eq!(scene.outbox.emit_again(&all).await.expect("a write"), count, "emitted again");
}
