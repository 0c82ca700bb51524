//! Reads the due times from which a relay computes its *watermark*: the due time at which its claims begin,
//! so that they do not read again the many earlier messages that the relay cannot take.

use std::time::Duration;

use async_trait::async_trait;
use idem_core::{error::StoreError, store::__private::DueTimes};

use crate::{
    PostgresStore,
    connection::{Bound, Columns, Kind, counted, micros},
    sql::Statement,
};

/// These reads only choose where a search begins. So they are sent like those of the outbox's depth, which no
/// standby has to confirm.
const KIND: Kind = Kind::OutboxDepth;

pub(super) struct StoreDueTimes<'s>(pub(super) &'s PostgresStore);

impl StoreDueTimes<'_> {
    /// Reads the store's clock, in microseconds since 1970.
    pub(super) async fn now(&self) -> Result<i64, StoreError> {
        // A count returns the time up to which it has counted, and that is never later than the present.
        const END_OF_TIME: i64 = i64::MAX;
        const NO_MESSAGE: u32 = 0;
        let (now, _) = self.count_before(END_OF_TIME, Duration::ZERO, NO_MESSAGE).await?;
        Ok(now)
    }
}

#[async_trait]
impl DueTimes for StoreDueTimes<'_> {
    async fn first_of_keys(
        &self,
        keys: &[String],
        skip_dead_letters: bool,
    ) -> Result<Option<i64>, StoreError> {
        let bind = |query: Bound<'static>| query.bind(keys).bind(skip_dead_letters);
        let rows = self.0.call(KIND).fetch(Statement::OutboxFirstDue, bind).await?;
        rows.first().map_or(Ok(None), |row| Columns::of(row, KIND.label()).value("due_at"))
    }

    async fn count_before(&self, time: i64, margin: Duration, most: u32) -> Result<(i64, u32), StoreError> {
        let bind = |query: Bound<'static>| query.bind(time).bind(micros(margin)).bind(i64::from(most));
        let rows = self.0.call(KIND).fetch(Statement::OutboxCountDue, bind).await?;
        let [time, count] = ["until", "messages"].map(|column| counted(&rows, KIND, column));
        Ok((time?.cast_signed(), u32::try_from(count?).unwrap_or(most)))
    }
}
