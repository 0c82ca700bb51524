//! The filter `--due-before`.

use std::{
    str::FromStr,
    time::{Duration, SystemTime},
};

use idem_core::error::Invalid;

use crate::text::time::Time;

/// A limit on the time for which a job is queued.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum DueBefore {
    /// A point in time.
    At(SystemTime),
    /// A span from now, by the store's clock.
    In(Duration),
}

impl DueBefore {
    pub(super) fn includes(self, time: SystemTime, now: SystemTime) -> bool {
        match self {
            Self::At(limit) => time < limit,
            Self::In(span) => now.checked_add(span).is_none_or(|limit| time < limit),
        }
    }
}

impl FromStr for DueBefore {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let allowed =
            "a span from now such as 2d, or have its zone, as in 2027-03-01Z or 2027-03-01T09:30+01:00";
        match Time::read(text) {
            Some(Time::Zoned(time)) => Ok(Self::At(time)),
            Some(Time::Span(span)) => Ok(Self::In(span)),
            // An hour's difference would cancel other jobs.
            Some(Time::Plain(_)) | None => Err(Invalid::new("the time", allowed)),
        }
    }
}
