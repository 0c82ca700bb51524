//! Transactions that do not go as their play says.

use std::{collections::HashSet, sync::Arc};

use idem_core::{Operation, Policy};

use super::{Emitted, Place, Play, Stage, Transactions, executed, run};
use crate::trail::Trail;

/// What happens in one transaction or step, after the row of its [`Play`] and before its message.
///
/// Most twists take one statement in the transaction, such as one that creates a trigger. Where that would
/// commit, as on MySQL, create the trigger beforehand, and let the statement set a variable that it reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Twist {
    /// The database rolls back by itself, as after a deadlock. The work ignores every error, also that of its
    /// message, and asks the store to commit.
    DatabaseRollsBack,
    /// The work calls the store's method for a rollback, where there is one, and fails.
    WorkRollsBack,
    /// The database refuses to add the message. The work returns the store's error, if it gets one.
    MessageFails,
    /// The database refuses the write of the response or checkpoint.
    RecordFails,
    /// The database refuses the commit, as for a deferred constraint.
    CommitFails,
    /// The work adds its message two more times, in one call if the store has that, and tells all ids.
    TwoMoreMessages,
    /// The work gives its message a [stable id](idem_core::outbox::Message::stable_id).
    StableId,
}

async fn arrange(harness: &impl Transactions, twist: Twist) -> bool {
    let is_arranged = harness.twist(twist).await;
    if !is_arranged {
        Trail::current().say(&format!("skipped {twist:?}, since `Transactions::twist` is false"));
    }
    is_arranged
}

pub(super) async fn transaction_that_fails_leaves_nothing(stage: &Stage<impl Transactions>) {
    use Twist::{CommitFails, DatabaseRollsBack, MessageFails, RecordFails, WorkRollsBack};
    for twist in [DatabaseRollsBack, WorkRollsBack, MessageFails, RecordFails, CommitFails] {
        for place in [Place::Transaction, Place::Step] {
            if !arrange(&*stage.harness, twist).await {
                break;
            }
            Trail::current().input(&format!("a {place:?} with {twist:?}"));
            let before = stage.counts().await;
            let ran = stage.play(place, Play::through()).await;
            assert!(!executed(&ran), "the client got 201, although a part of the transaction is missing");
            assert_eq!(stage.counts().await, before, "rows or messages were committed alone: {ran:?}");
            stage.ends_once(place, before, "store no response or checkpoint without its rows").await;
        }
    }
}

pub(super) async fn transaction_keeps_every_message(stage: &Stage<impl Transactions>) {
    let (harness, emitted) = (Arc::clone(&stage.harness), Emitted::default());
    let [first, second, last] = [(); 3].map(|()| Play { emitted: emitted.clone(), ..Play::through() });
    let count = if arrange(&*harness, Twist::TwoMoreMessages).await { 7 } else { 3 };
    let ran = run(&stage.engine, async move |mut operation: Operation| {
        harness.step(&mut operation, "first", first).await?;
        harness.step(&mut operation, "second", second).await?;
        harness.twist(Twist::TwoMoreMessages).await;
        Ok(harness.tx(operation, last).await?)
    })
    .await;
    assert!(executed(&ran), "{ran:?}");
    let ids = emitted.ids();
    assert_eq!(ids.iter().collect::<HashSet<_>>().len(), count, "messages share an id or have none: {ids:?}");
    assert_eq!(stage.harness.written().await.messages, ids, "messages are lost or out of order");
}

pub(super) async fn transaction_keeps_a_stored_message(stage: &Stage<impl Transactions>) {
    let emitted = Emitted::default();
    // The second message shows whether the first one keeps its place.
    for is_stable in [true, false, true] {
        if is_stable && !arrange(&*stage.harness, Twist::StableId).await {
            return;
        }
        let ran = stage.tx(Play { emitted: emitted.clone(), ..Play::through() }).await;
        assert!(executed(&ran), "an id that exists must not fail the transaction: {ran:?}");
        stage.harness.elapse(2 * Policy::RETENTION).await;
    }
    let stored = stage.harness.written().await.messages;
    assert_eq!(Some(&*stored), emitted.ids().get(..2), "a stored message is replaced or added again");
}
