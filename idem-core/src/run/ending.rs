//! The meaning of what the work returned.

use crate::{StoredResponse, journal::HANDLER, run::Progress};

/// The value that the work of a run returns, which decides how the operation goes on.
///
/// "Continues" means that the next request with the key runs the work again and does not repeat recorded effects and steps. After
/// [`Operation::at_most_once`](crate::Operation::at_most_once), the operation is in doubt instead.
#[derive(Debug)]
pub enum Ending {
    /// The work has completed the operation itself.
    Completed(Completed),
    /// The answer ends the operation, and every retry gets it. `From<StoredResponse>` turns a 408, 425, 429 or 5xx into
    /// [`Unfinished`](Self::Unfinished).
    Answer(StoredResponse),
    /// The answer ends the operation but is too large, endless or incomplete. Every retry gets [`StoredResponse::not_kept`].
    NotKept {
        /// The status of the answer.
        status: u16,
    },
    /// The answer does not end the operation. The operation continues.
    Unfinished,
    /// The run did nothing. In a first run without an effect or a step, this frees the key. Else the operation continues.
    NotDone,
    /// Work that runs at most once has not started, in this run or an earlier one. The key is free.
    NotStarted,
}

impl From<Completed> for Ending {
    fn from(completed: Completed) -> Self {
        Self::Completed(completed)
    }
}

impl From<StoredResponse> for Ending {
    fn from(answer: StoredResponse) -> Self {
        if is_try_again(answer.status()) { Self::Unfinished } else { Self::Answer(answer) }
    }
}

/// Returns whether a status tells a client to retry: 408, 425, 429 and 5xx.
pub fn is_try_again(status: u16) -> bool {
    status >= 500 || matches!(status, 408 | 425 | 429)
}

/// The way in which the work ended.
#[derive(Debug)]
pub(crate) enum Returned<E> {
    Ended(Ending),
    Failed(E),
    Panicked,
    /// The engine dropped the work because the process stops.
    Stopped,
}

impl<E> Returned<E> {
    /// Returns whether the work gave an answer without an error status.
    pub(crate) fn is_success(&self) -> bool {
        match self {
            Self::Ended(Ending::Answer(answer)) => answer.status() < 400,
            Self::Ended(Ending::NotKept { status }) => *status < 400,
            Self::Ended(_) | Self::Failed(_) | Self::Panicked | Self::Stopped => false,
        }
    }
}

/// A final answer, before or after its commit.
#[derive(Clone, Debug)]
pub(crate) struct Kept {
    /// The answer for the store.
    pub(crate) stored: StoredResponse,
    /// The answer for the caller. `None` if the engine does not have it.
    pub(crate) sent: Option<StoredResponse>,
}

/// The last write of a run.
#[derive(Debug)]
pub(crate) enum End {
    Complete(Kept),
    /// Nothing was done. The next request begins a new operation.
    Free,
    /// Nothing but values is recorded. The next request runs the work again.
    Fail,
    /// The next request continues from the recovery point, or learns of the doubt.
    ReleaseLease,
}

impl End {
    /// Returns the name in metrics.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Complete(kept)
                if kept.sent.as_ref().is_some_and(|sent| sent.body() == kept.stored.body()) =>
            {
                "completed"
            }
            Self::Complete(_) => "not_kept",
            Self::Free => "freed",
            Self::Fail => "failed",
            Self::ReleaseLease => "lease_released",
        }
    }
}

/// Decides how to end a run whose work did not complete the operation. `kept` is the final answer, if there is one.
///
/// An answer does not end an operation while a named effect may have happened and has no result.
pub(crate) fn judge<E>(
    progress: &Progress,
    has_client: bool,
    is_first: bool,
    returned: &Returned<E>,
    kept: Option<Kept>,
) -> End {
    let journal = &progress.journal;
    if journal.open_names().any(|name| name != HANDLER) {
        return End::ReleaseLease;
    }
    match (returned, kept) {
        (_, Some(kept)) if !progress.is_refused() => End::Complete(kept),
        // The client may never retry. A worker can only finish an operation that has not ended.
        (Returned::Stopped, _) => End::ReleaseLease,
        _ if !has_client || journal.has_done() => End::ReleaseLease,
        (Returned::Ended(Ending::NotStarted), _) => End::Free,
        (Returned::Ended(Ending::NotDone), _) if is_first && !progress.has_acted => End::Free,
        _ => End::Fail,
    }
}

/// Proof that the answer is committed, for the work to return.
///
/// ```compile_fail,E0451
/// let forged = idem_core::engine::Completed { _private: () };
/// ```
#[derive(Debug)]
#[must_use = "return it as the result of the work"]
pub struct Completed {
    _private: (),
}

impl Completed {
    pub(crate) fn proof() -> Self {
        Self { _private: () }
    }
}
