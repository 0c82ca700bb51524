//! Runs a repeatable handler in its caller's task, whereas other work runs in a task of its own.
//!
//! Suppose a middleware opens a transaction, keeps it in a task-local, and commits it after the handler. In
//! another task, the handler would not find the task-local. And if the client hung up, the handler would go
//! on without the middleware that was to commit. So the handler stays in its caller's task, and is dropped
//! with it. The run's own task only renews the lease, waits for the result, and ends the run.

use std::{
    convert::Infallible,
    future::pending,
    panic::{AssertUnwindSafe, resume_unwind},
    sync::Arc,
    thread,
};

use futures_util::FutureExt as _;
use tokio::sync::oneshot;

use super::{Answer, Ending, Prepared, Reported, RunError, prepared::WorkKind};
use crate::{Operation, event::Failure, run::kind::RunKind};

const DROPPED: &str = "the handler was dropped with its request, so its work may be half done";

/// The operation, and the channel for the result of its work.
type Start<E> = (Operation, oneshot::Sender<thread::Result<Result<Reported, E>>>);

impl Prepared<'_> {
    /// Like [`run`](Self::run), for work that begins with [`Operation::repeatable`]. [`Ending::NotKept`] stores
    /// nothing here, so a retry runs the work again. Not a stable interface.
    ///
    /// # Cancel safety
    /// The work is dropped with the future, and the run then ends as after an error.
    #[doc(hidden)]
    pub async fn run_repeatable<E: Send + 'static, F: Future<Output = Result<Reported, E>> + Send>(
        mut self,
        work: impl FnOnce(Operation) -> F + Send,
    ) -> Result<Answer, RunError<E>> {
        self.kind = WorkKind::Repeatable;
        let (start, started) = oneshot::channel::<Start<E>>();
        let serve = async {
            if let Ok((operation, report)) = started.await {
                let run = Arc::clone(&operation.run);
                let work = AssertUnwindSafe(run.as_current(work(operation))).catch_unwind();
                let work = crate::run::probe::watch_in_caller(&run.claim, work);
                drop(report.send(work.await));
            }
            pending::<Infallible>().await
        };
        tokio::select! {
            biased;
            answer = self.run(move |operation| wait_for_caller(operation, start)) => answer,
            never = serve => match never {},
        }
    }
}

/// The work as the run's task sees it.
async fn wait_for_caller<E>(operation: Operation, start: oneshot::Sender<Start<E>>) -> Result<Reported, E> {
    let (run, (report, reported)) = (Arc::clone(&operation.run), oneshot::channel());
    if start.send((operation, report)).is_err() {
        return Ok(Ending::NotDone.into());
    }
    let Ok(returned) = reported.await else {
        run.note_failure(Failure::of_work(DROPPED, false));
        return Ok(Ending::Unfinished.into());
    };
    let mut reported = returned.unwrap_or_else(|panic| resume_unwind(panic))?;
    if matches!(reported.ending, Ending::NotKept { .. }) {
        run.set_kind(RunKind::Answered);
        reported.ending = Ending::Unfinished;
    }
    Ok(reported)
}
