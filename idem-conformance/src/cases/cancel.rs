//! Dropped calls: dropping a future has no worse effect than a crash at the same point.

use std::{future::poll_fn, pin::Pin, task::Poll};

use futures_util::future::join_all;

use super::scene::{Scene, arrange, each_of_these};
pub(super) use super::storage::{
    indexes::{cancel_of_a_claim_leaves_nothing_unlisted, cancel_of_a_later_write_leaves_nothing_unlisted},
    log::cancel_of_a_decision_leaves_it_logged_or_undone,
    sizes::cancel_of_a_large_write_leaves_a_whole_record,
};
use crate::{
    bench::{Bench, MOST_POLLS, answer, request},
    judge::{explain, objections},
    step::{Reply, Step},
};

/// Polls a call this often and then drops it. Returns the answer if the call had ended by then.
async fn drop_after<T>(polls: usize, call: impl Future<Output = T>) -> Option<T> {
    advance(polls, Box::pin(call).as_mut()).await
}

/// Polls a call this often, and leaves it paused. Returns the answer if the call had ended by then.
pub(super) async fn advance<F: Future + ?Sized>(polls: usize, mut call: Pin<&mut F>) -> Option<F::Output> {
    let mut polled = 0;
    poll_fn(|context| {
        if polled == polls {
            return Poll::Ready(None);
        }
        polled += 1;
        match call.as_mut().poll(context) {
            Poll::Ready(answer) => Poll::Ready(Some(answer)),
            Poll::Pending if polled == polls => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        }
    })
    .await
}

/// Drops the call at each of its polls and makes it again.
///
/// A dropped call was done, was not done, or is done later. So its repetition must answer as a single call would, before or after
/// the first.
async fn dropped_at_each_poll(bench: &Bench, scene: Scene) {
    for polls in 0..MOST_POLLS {
        let step = arrange(bench, scene).await;
        let before = bench.record(step.id()).await;
        let opened = bench.now().await;
        let finished = drop_after(polls, step.call(&*bench.store)).await.is_some();
        let again = step.insist(&*bench.store).await;
        let after = bench.record(step.id()).await;
        let window = bench.window_since(opened).await;
        let seen = Some(&again);
        let histories: [&[(&Step, Option<&Reply>)]; 3] =
            [&[(&step, seen)], &[(&step, None), (&step, seen)], &[(&step, seen), (&step, None)]];
        let verdicts = histories.map(|history| explain(before.as_ref(), history, after.as_ref(), window));
        assert!(
            verdicts.iter().any(Result::is_ok),
            "{scene:?} dropped after {polls} polls and sent again:{}\n  answer: {again:?}\n  record before: {before:?}\n  record after: {after:?}\n  likely cause: does the call write in several steps, or leave a lock or a transaction open when it is dropped?",
            objections(&verdicts)
        );
        assert_eq!(again.error(), None, "{scene:?} dropped after {polls} polls and sent again");
        if finished {
            return;
        }
    }
}

each_of_these! { dropped_at_each_poll
    cancel_of_a_first_claim [First]
    cancel_of_an_expired_claim [Expired]
    cancel_of_a_retry [Retry]
    cancel_of_a_takeover [Takeover]
    cancel_of_a_renewal [Renewal ReleaseLease]
    cancel_of_a_checkpoint [Mark]
    cancel_of_a_completion [Completion]
    cancel_of_a_release [Release]
    cancel_of_a_decision [Completed Failed Resumed]
    cancel_of_a_sweep [Sweep]
}

pub(super) async fn cancel_of_a_hundred_leaves_the_store_answering(bench: &Bench) {
    let owner = bench.take(&bench.id()).await;
    let ids: Vec<_> = (0..100).map(|_| bench.id()).collect();
    // One after the other, then all at once.
    for (number, id) in ids.iter().enumerate() {
        drop_after(1 + number % 3, Step::Claim(request(id)).call(&*bench.store)).await;
    }
    let claims: Vec<_> = (0..100).map(|_| Step::Claim(request(&bench.id()))).collect();
    drop_after(1, join_all(claims.iter().map(|claim| claim.call(&*bench.store)))).await;
    assert_eq!(bench.complete(&owner, &answer("done")).await, Ok(()));
    for _ in 0..30 {
        bench.take(&bench.id()).await;
    }
}
