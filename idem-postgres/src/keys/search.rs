//! The searches of operators. These reads may take long, and no request needs them.
//!
//! `Unencrypted` is the store below its encryption, and dereferences to the store.

use std::{ops::Range, time::SystemTime};

use async_trait::async_trait;
use idem_core::{
    KeyId,
    admin::{
        Counts, Filter, JobFilter, JobListing, Listing, LoggedDecision, Search, Wanted, copy::StoredMessage,
    },
    error::{StoreError, StoreErrorKind},
    store::{OperationId, Record},
};
use sqlx::postgres::PgRow;
use tracing::error;
use uuid::Uuid;

use crate::{
    connection::{Bound, Columns, Kind, counted, micros, stamp},
    keys::{copy, row_security},
    sql::Statement,
    store::{PostgresStore, Unencrypted},
};

#[async_trait]
impl Search for Unencrypted {
    async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError> {
        let call = self.call(Kind::Search);
        let has_parts = || self.table_allows(Kind::Search, "part", &["SELECT"]);
        let rows = match wanted {
            Wanted::Any { names, operations, keys } => {
                let uuids: Vec<_> = operations.iter().map(|it| Uuid::from_bytes(it.to_bytes())).collect();
                call.fetch(Statement::SearchAny, |query| query.bind(names).bind(&uuids).bind(keys)).await?
            }
            Wanted::SameRequest(record) => {
                let (scope, same) = (record.id.scope().as_str(), record.fingerprint.to_bytes());
                let began = record.created_at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
                let bind = |query: Bound<'static>| query.bind(scope).bind(&same[..]).bind(micros(began));
                call.fetch(Statement::SearchSameRequest, bind).await?
            }
            Wanted::Content(_) => {
                let statement =
                    if has_parts().await? { Statement::SearchContentParts } else { Statement::SearchContent };
                call.fetch(statement, |query| query.bind(wanted.text())).await?
            }
            Wanted::With { .. } => {
                let statement =
                    if has_parts().await? { Statement::SearchEffectParts } else { Statement::SearchEffect };
                let [one, two] = &wanted.routes();
                call.fetch(statement, |query| query.bind(wanted.text()).bind(one).bind(two)).await?
            }
        };
        self.with_parts(readable(&rows, |row| Columns::of(row, "search").record())?).await
    }

    async fn latest_decisions(&self) -> Result<Vec<(KeyId, LoggedDecision)>, StoreError> {
        let rows = self.call(Kind::Search).fetch(Statement::LatestDecisions, |query| query).await?;
        readable(&rows, |row| {
            let columns = Columns::of(row, "search");
            Ok((columns.id()?, columns.decision()?))
        })
    }

    async fn place(&self) -> Result<(String, SystemTime), StoreError> {
        let rows = self.call(Kind::Search).fetch(Statement::Place, |query| query).await?;
        let row = rows.first().ok_or(StoreError::new(StoreErrorKind::Corrupt, "search"))?;
        let columns = Columns::of(row, "search");
        let host = self.pool().connect_options().get_host().to_owned();
        Ok((format!("{} at {host}", columns.value::<String>("database")?), columns.time("now")?))
    }

    async fn list_records(&self, filter: &Filter) -> Result<Listing, StoreError> {
        self.list(filter).await
    }

    async fn count_begun(&self, span: Range<SystemTime>) -> Result<u64, StoreError> {
        let bind = |query: Bound<'static>| query.bind(stamp(span.start)).bind(stamp(span.end));
        counted(&self.call(Kind::Search).fetch(Statement::CountBegun, bind).await?, Kind::Search, "records")
    }

    async fn count_states(&self, newest: u32) -> Result<Counts, StoreError> {
        let call = self.call(Kind::Search);
        let rows = call.fetch(Statement::CountStates, |query| query.bind(i64::from(newest))).await?;
        let number = |name| counted(&rows, Kind::Search, name);
        let mut counts = Counts::default();
        (counts.running, counts.newest) = (number("running")?, number("newest")?);
        (counts.completed, counts.failed) = (number("completed")?, number("failed")?);
        Ok(counts)
    }

    async fn messages_of(&self, operation: OperationId) -> Result<Vec<StoredMessage>, StoreError> {
        let operation = Uuid::from_bytes(operation.to_bytes());
        let bind = |query: Bound<'static>| query.bind(operation).bind(i64::from(Filter::WINDOW));
        let rows = self.call(Kind::Search).fetch(Statement::MessagesOf, bind).await?;
        rows.iter().map(|row| copy::message(&Columns::of(row, "search"))).collect()
    }

    async fn list_jobs(&self, filter: &JobFilter) -> Result<JobListing, StoreError> {
        let statement = if filter.is_dead { Statement::DeadJobs } else { Statement::WaitingJobs };
        let (time, position, id) = filter.after;
        let bind = |query: Bound<'static>| {
            let query = query.bind(stamp(time)).bind(position).bind(id).bind(filter.topic.clone());
            query.bind(i64::from(JobFilter::WINDOW)).bind(i64::from(filter.limit))
        };
        let rows = self.call(Kind::Search).fetch(statement, bind).await?;
        let is_full = rows.len() >= filter.limit as usize;
        let mut listing = JobListing::default();
        for row in &rows {
            let row = Columns::of(row, "search");
            let message = copy::message(&row)?;
            listing.next = (is_full || row.value("is_last")?).then(|| message.place_in_list());
            listing.messages.extend(row.value::<bool>("is_wanted")?.then_some(message));
        }
        Ok(listing)
    }

    async fn find_messages(&self, ids: &[Uuid]) -> Result<Vec<StoredMessage>, StoreError> {
        let rows =
            self.call(Kind::Search).fetch(Statement::FindMessages, |query| query.bind(ids.to_vec())).await?;
        rows.iter().map(|row| copy::message(&Columns::of(row, "search"))).collect()
    }

    async fn failing_events(&self, limit: u32) -> Result<Vec<StoredMessage>, StoreError> {
        let bind = |query: Bound<'static>| query.bind(i64::from(JobFilter::WINDOW)).bind(i64::from(limit));
        let rows = self.call(Kind::Search).fetch(Statement::FailingEvents, bind).await?;
        rows.iter().map(|row| copy::message(&Columns::of(row, "search"))).collect()
    }

    async fn tables_with_row_security(&self) -> Result<Vec<(String, bool)>, StoreError> {
        row_security::tables(self).await
    }
}

impl PostgresStore {
    /// Completes each long recovery point with its parts, and leaves out the records that are gone by then.
    pub(super) async fn with_parts(&self, found: Vec<Record>) -> Result<Vec<Record>, StoreError> {
        let mut records = Vec::new();
        for record in found {
            match self.whole_record(Kind::Search, record.clone()).await {
                // A damaged record is shown as one whose effects cannot be read, and hides no other.
                Err(error) if error.kind() == StoreErrorKind::Corrupt => records.push(record),
                whole => records.extend(whole?),
            }
        }
        Ok(records)
    }
}

/// Reads the rows, and logs and skips the damaged ones. If all are damaged, the last one is the error.
fn readable<T>(rows: &[PgRow], read: impl Fn(&PgRow) -> Result<T, StoreError>) -> Result<Vec<T>, StoreError> {
    let (mut all, mut damaged) = (Vec::new(), Vec::new());
    for row in rows {
        match read(row) {
            Ok(it) => all.push(it),
            Err(error) => damaged.push(error),
        }
    }
    if all.is_empty()
        && let Some(error) = damaged.pop()
    {
        return Err(error);
    }
    for error in damaged {
        error!(%error, "a record cannot be read; correct it in SQL");
    }
    Ok(all)
}
