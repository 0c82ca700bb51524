//! The kinds of wrappers. Every decision about one is a `match`, so the compiler lists what a new one has to decide.

use std::{sync::Arc, time::Duration};

use super::{Idempotency, finished::Storing, start_record::FirstStartRecord};

/// The lease of a repeatable handler, unless the policy sets one. It is below [`Idempotency::WAIT`], so that the
/// first retry after a crash runs the handler, and gets no 409.
const REPEATABLE_LEASE: Duration = Duration::from_secs(5);

/// What a handler, or the service inside a layer, allows after a crash.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Wrapper {
    /// It must not run again.
    AtMostOnce,
    /// It takes the `Operation`, and runs again on its recorded results.
    Resumable,
    /// It is safe to run again as a whole.
    Repeatable,
}

impl Wrapper {
    /// Whether the handler takes the `Operation`, so that a worker has to finish what its client has left.
    pub(crate) fn takes_operation(self) -> bool {
        match self {
            Self::Resumable => true,
            Self::AtMostOnce | Self::Repeatable => false,
        }
    }

    /// Whether the handler runs in its request's task, and is dropped with it. Its response is then true even
    /// if the store does not have it.
    pub(crate) fn runs_in_request_task(self) -> bool {
        match self {
            Self::Repeatable => true,
            Self::AtMostOnce | Self::Resumable => false,
        }
    }
}

impl Idempotency {
    /// Returns the settings for one handler or layer of this kind.
    pub(crate) fn for_wrapper(self, wrapper: Wrapper) -> Self {
        self.set(|settings| {
            settings.wrapper = wrapper;
            match wrapper {
                Wrapper::AtMostOnce if settings.is_layer => {}
                Wrapper::AtMostOnce => {
                    settings.first_start_record = FirstStartRecord::Handler(Arc::default());
                }
                Wrapper::Resumable => settings.unrestored = Arc::default(),
                // It needs neither a worker nor an operator.
                Wrapper::Repeatable => {
                    settings.policy = settings.policy.clone().or_lease(REPEATABLE_LEASE);
                    settings.storing = Storing::Never;
                    settings.doubt_unseen = false;
                }
            }
        })
    }
}
