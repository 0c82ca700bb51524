//! A future that continues after its caller has dropped it.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use tokio::runtime::Handle;
use tracing::Instrument as _;

/// Runs `work` in the task of its caller. If the caller drops it after the first poll, a new task continues
/// it.
pub(crate) fn shield<T, F>(work: F) -> impl Future<Output = T> + Send
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    Shield { work: Some(Box::pin(work.in_current_span())), runtime: None }
}

/// The work has no task from the start, because most callers stay, and a switch of tasks costs more than a
/// statement in memory.
struct Shield<F: Future<Output: Send + 'static> + Send + 'static> {
    work: Option<Pin<Box<F>>>,
    /// Set by the first poll.
    runtime: Option<Handle>,
}

impl<F: Future<Output: Send + 'static> + Send + 'static> Future for Shield<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = &mut *self;
        this.runtime.get_or_insert_with(Handle::current);
        // Work that panics must not be polled again.
        let Some(mut work) = this.work.take() else { return Poll::Pending };
        let polled = work.as_mut().poll(context);
        if polled.is_pending() {
            this.work = Some(work);
        }
        polled
    }
}

impl<F: Future<Output: Send + 'static> + Send + 'static> Drop for Shield<F> {
    fn drop(&mut self) {
        if let (Some(work), Some(runtime)) = (self.work.take(), self.runtime.take()) {
            drop(runtime.spawn(work));
        }
    }
}
