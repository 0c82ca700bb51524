//! Reads the times and spans of all filters.

use std::time::{Duration, SystemTime};

use jiff::{fmt::temporal::Pieces, tz::Offset};

/// A time as a person has written it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Time {
    Zoned(SystemTime),
    /// It has no zone, and is read as UTC.
    Plain(SystemTime),
    Span(Duration),
}

impl Time {
    /// Reads texts such as `2h`, `2027-03-01`, `2027-03-01Z` and `2027-03-01 09:30:00+01`.
    pub(crate) fn read(text: &str) -> Option<Self> {
        let text = text.trim();
        Self::at(text).or_else(|| humantime::parse_duration(text).ok().map(Self::Span))
    }

    fn at(text: &str) -> Option<Self> {
        // ISO 8601 gives a zone only to a time of day.
        let text = match text.split_at_checked("2027-03-01".len())? {
            (date, zone) if zone.starts_with(['Z', '+', '-']) => format!("{date}T00{zone}"),
            _ => text.to_owned(),
        };
        // The name of a zone would need its database.
        let pieces = Pieces::parse(&text).ok().filter(|it| it.time_zone_annotation().is_none())?;
        let (local, zone) =
            (pieces.date().to_datetime(pieces.time().unwrap_or_default()), pieces.to_numeric_offset());
        let time = zone.unwrap_or(Offset::UTC).to_timestamp(local).ok()?.try_into().ok()?;
        Some(if zone.is_some() { Self::Zoned(time) } else { Self::Plain(time) })
    }
}
