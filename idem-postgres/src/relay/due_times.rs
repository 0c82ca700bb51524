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

/// These reads only choose where a search begins, so no standby has to confirm them.
const KIND: Kind = Kind::OutboxDepth;

pub(super) struct StoreDueTimes<'s>(pub(super) &'s PostgresStore);

impl StoreDueTimes<'_> {
    /// Reads the store's clock, in microseconds since 1970.
    pub(super) async fn now(&self) -> Result<i64, StoreError> {
        // The end of time is capped at the present, and the count is limited to no message.
        let (now, _) = self.count_before(i64::MAX, Duration::ZERO, 0).await?;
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
