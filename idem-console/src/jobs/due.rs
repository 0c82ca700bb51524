//! The filter `--due-before`.

use std::{
    str::FromStr,
    time::{Duration, SystemTime},
};

use idem_core::error::Invalid;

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
        let span = || humantime::parse_duration(text).ok().map(Self::In);
        zoned(text.trim()).map(Self::At).or_else(span).ok_or(Invalid::new("the time", allowed))
    }
}

/// Reads a date or a time that ends in `Z` or in an offset. `humantime` knows only UTC.
fn zoned(text: &str) -> Option<SystemTime> {
    if let Some(local) = text.strip_suffix('Z') {
        return as_utc(local);
    }
    let (local, zone) = text.split_at_checked(text.len().checked_sub("+01:00".len())?)?;
    let (sign, offset) = zone.split_at_checked(1)?;
    let offset = as_utc(&format!("1970-01-01T{offset}"))?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
    match sign {
        "+" => as_utc(local)?.checked_sub(offset),
        "-" => as_utc(local)?.checked_add(offset),
        _ => None,
    }
}

fn as_utc(local: &str) -> Option<SystemTime> {
    // The parser would pass over a second zone.
    if local.get("2027-03-01".len()..)?.contains(['+', '-', 'Z']) {
        return None;
    }
    let filled = ["", ":00", "T00:00:00"].map(|rest| format!("{local}{rest}"));
    filled.iter().find_map(|time| humantime::parse_rfc3339_weak(time).ok())
}
