//! Why a run failed: for its one log line, and for the operator if no retry can help.

use std::{
    error::Error as StdError,
    iter::successors,
    sync::{Arc, PoisonError},
};

use super::Run;
use crate::{Error, error::ErrorKind, event};

/// The bytes of a cause that are logged and stored.
const MAX_CAUSE: usize = 1024;

#[derive(Clone)]
pub(crate) struct Failure {
    /// `None` for a failure of the application's own code.
    pub(crate) kind: Option<ErrorKind>,
    pub(crate) effect: Option<String>,
    pub(crate) cause: String,
    pub(crate) is_logged: bool,
}

impl Failure {
    pub(crate) fn of(error: &(dyn StdError + 'static)) -> Self {
        let ours = ours(error);
        Self {
            kind: ours.map(Error::kind),
            effect: ours.and_then(Error::effect).map(Into::into),
            cause: causes(error),
            is_logged: ours.is_some_and(|error| error.is_reported),
        }
    }

    /// The failure of work that has returned `error`, unless the run has noted that error already.
    pub(crate) fn returned(error: &(dyn StdError + 'static)) -> Option<Self> {
        Some(Self::of(error)).filter(|failure| !failure.is_logged)
    }

    pub(crate) fn of_work(cause: &str, is_logged: bool) -> Self {
        Self { kind: None, effect: None, cause: cause.to_owned(), is_logged }
    }

    /// Returns whether a retry of the same code would fail in the same way.
    pub(crate) fn is_permanent(&self) -> bool {
        matches!(self.kind, Some(ErrorKind::Invalid | ErrorKind::Corrupt))
    }

    pub(crate) fn text(&self) -> String {
        self.effect
            .as_ref()
            .map_or_else(|| self.cause.clone(), |effect| format!("`{effect}`: {}", self.cause))
    }
}

fn ours<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a Error> {
    successors(Some(error), |&error| error.source()).find_map(|error| error.downcast_ref())
}

/// An error and its sources in one text. Many errors quote their source, which is then left out.
pub(crate) fn causes(error: &dyn StdError) -> String {
    let mut text = error.to_string();
    for source in successors(error.source(), |&error| error.source()).map(ToString::to_string) {
        if !text.contains(&source) {
            text.extend([": ", &source]);
        }
    }
    text.truncate(text.floor_char_boundary(MAX_CAUSE));
    text
}

impl Run {
    /// Notes an error on its way to the work, which may hide it in an answer.
    pub(crate) fn noted(&self, error: Error) -> Error {
        self.note_failure(Failure::of(&error));
        error.reported()
    }

    /// Keeps the first permanent failure, because later ones follow from it, and otherwise the last one.
    pub(crate) fn note_failure(&self, failure: Failure) {
        let mut noted = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        if !noted.as_ref().is_some_and(Failure::is_permanent) {
            *noted = Some(failure);
        }
    }

    pub(crate) fn failure(&self) -> Option<Failure> {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Runs `work` so that [`report_failure`] finds this run.
    pub(crate) fn as_current<F: Future + Send>(
        self: &Arc<Self>,
        work: F,
    ) -> impl Future<Output = F::Output> + Send {
        // The tasks of a schedule share one thread, and switch in the middle of a poll.
        #[cfg(not(all(test, idem_schedules)))]
        let work = CURRENT.scope(Arc::clone(self), work);
        work
    }
}

tokio::task_local! {
    static CURRENT: Arc<Run>;
}

/// Logs an error that an adapter turns into an answer, as a failure of the run in this task, unless the
/// engine logs it anyway. Not a stable interface.
#[doc(hidden)]
pub fn report_failure(error: &(dyn StdError + 'static)) {
    let Some(failure) = Failure::returned(error) else { return };
    let run = CURRENT.try_with(Arc::clone).ok();
    event::failed(run.as_ref().map(|run| run.claim.id()), &failure, failure.kind.is_none());
    if let Some(run) = run {
        run.note_failure(Failure { is_logged: true, ..failure });
    }
}

/// The run of a task, for an adapter that does the work in another task. Not a stable interface.
#[doc(hidden)]
#[expect(missing_debug_implementations, reason = "it is only handed over")]
pub struct CurrentRun(Option<Arc<Run>>);

impl CurrentRun {
    pub fn get() -> Self {
        Self(CURRENT.try_with(Arc::clone).ok())
    }

    /// Runs `work` so that [`report_failure`] finds the run.
    pub async fn scope<F: Future>(self, work: F) -> F::Output {
        match self.0 {
            Some(run) => CURRENT.scope(run, work).await,
            None => work.await,
        }
    }
}
