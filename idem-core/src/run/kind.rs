//! Which kind of work a run has.

use std::sync::PoisonError;

use super::Run;
use crate::journal::Point;

/// The kind of the work, as it has told the run so far.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RunKind {
    /// Work that is resumed, or runs at most once. Its journal tells which.
    Journalled,
    /// A job. A failure that has done nothing frees its key, since its next run may have another input.
    Job,
    /// A handler that may be repeated as a whole.
    Repeatable,
    /// That handler, once it has given a success that is not kept.
    Answered,
}

impl RunKind {
    /// Returns the point of a run that ends without a response. A repeatable handler's keeps its name, so that the
    /// record also expires after a crash from there on.
    pub(crate) fn last_point(self) -> Point {
        match self {
            Self::Journalled | Self::Job => Point::Settled,
            Self::Repeatable => Point::Repeatable,
            Self::Answered => Point::Answered,
        }
    }
}

impl Run {
    pub(crate) fn kind(&self) -> RunKind {
        *self.kind.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_kind(&self, kind: RunKind) {
        *self.kind.lock().unwrap_or_else(PoisonError::into_inner) = kind;
    }
}
