//! Reads the values of a row, and converts those that are bound.

use std::time::{Duration, SystemTime};

use idem_core::error::{StoreError, StoreErrorKind};
use sqlx::{Decode, Postgres, Row as _, Type, postgres::PgRow};
use uuid::Uuid;

use super::kind::Kind;

/// One row of a result, read by name.
pub(crate) struct Columns<'r> {
    row: &'r PgRow,
    operation: &'static str,
}

impl<'r> Columns<'r> {
    pub(crate) fn of(row: &'r PgRow, operation: &'static str) -> Self {
        Self { row, operation }
    }

    pub(crate) fn value<T: Decode<'r, Postgres> + Type<Postgres>>(
        &self,
        name: &'static str,
    ) -> Result<T, StoreError> {
        self.row.try_get(name).map_err(|error| self.corrupt(name).with_source(error))
    }

    pub(crate) fn corrupt(&self, what: &str) -> StoreError {
        // The operation's id lets an operator find the row.
        let reason = match self.row.try_get::<Uuid, _>("operation") {
            Ok(operation) => format!("{what}; operation={operation}"),
            Err(_) => what.to_owned(),
        };
        StoreError::new(StoreErrorKind::Corrupt, self.operation).because(reason)
    }

    pub(crate) fn count(&self, name: &'static str) -> Result<u64, StoreError> {
        u64::try_from(self.value::<i64>(name)?).map_err(|_| self.corrupt(name))
    }

    pub(crate) fn time(&self, name: &'static str) -> Result<SystemTime, StoreError> {
        since_1970(self.value(name)?).ok_or_else(|| self.corrupt(name))
    }

    pub(crate) fn optional_time(&self, name: &'static str) -> Result<Option<SystemTime>, StoreError> {
        self.value::<Option<i64>>(name)?.map(|_| self.time(name)).transpose()
    }

    /// A span in microseconds, and never zero.
    pub(crate) fn span(&self, name: &'static str) -> Result<Duration, StoreError> {
        Ok(self.elapsed(name)?.max(Duration::from_micros(1)))
    }

    /// A span in microseconds, which may be zero.
    pub(crate) fn elapsed(&self, name: &'static str) -> Result<Duration, StoreError> {
        Ok(Duration::from_micros(u64::try_from(self.value::<i64>(name)?).unwrap_or(0)))
    }
}

/// Reads a count from the first row. Without a row it is zero.
pub(crate) fn counted(rows: &[PgRow], kind: Kind, name: &'static str) -> Result<u64, StoreError> {
    rows.first().map_or(Ok(0), |row| Columns::of(row, kind.label()).count(name))
}

fn since_1970(micros: i64) -> Option<SystemTime> {
    let span = Duration::from_micros(micros.unsigned_abs());
    if micros < 0 {
        SystemTime::UNIX_EPOCH.checked_sub(span)
    } else {
        SystemTime::UNIX_EPOCH.checked_add(span)
    }
}

/// The reverse of [`since_1970`].
pub(crate) fn stamp(time: SystemTime) -> i64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or_else(|before| -micros(before.duration()), micros)
}

/// A span in microseconds, rounded up so that it is never too short. Callers have checked that it is at most
/// ten years.
pub(crate) fn micros(span: Duration) -> i64 {
    i64::try_from(span.as_nanos().div_ceil(1000)).unwrap_or(i64::MAX)
}

/// A count for a `bigint` column. A count that is too large becomes -1, which matches no row.
pub(crate) fn bigint(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(-1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_are_rounded_up_to_what_postgres_keeps() {
        assert_eq!(micros(Duration::from_nanos(1)), 1);
        assert_eq!(micros(Duration::from_millis(1)), 1000);
        assert_eq!(micros(Duration::MAX), i64::MAX);
        assert_eq!((bigint(7), bigint(u64::MAX)), (7, -1));
    }
}
