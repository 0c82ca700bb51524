//! The lists of the console.
//!
//! The beginning of a long journal is stored in pieces, called *parts*, in a table of their own.

use std::time::SystemTime;

use idem_core::{
    admin::{Filter, Listing},
    error::StoreError,
};
use serde_json::Value;
use sqlx::postgres::PgRow;
use tracing::error;
use uuid::Uuid;

use crate::{
    connection::{Bound, Columns, Kind, counted, stamp},
    sql::Statement,
    store::PostgresStore,
};

/// A scope with fewer records is read as a whole. The records of a larger scope are dense enough to be found
/// through the index on the creation time.
const SMALL_SCOPE: i64 = 10_000;

fn columns(row: &PgRow) -> Columns<'_> {
    Columns::of(row, Kind::Search.label())
}

impl PostgresStore {
    pub(super) async fn list(&self, filter: &Filter) -> Result<Listing, StoreError> {
        let (statement, window) = self.choose_statement(filter).await?;
        let (before, operation) = filter.before;
        let bind = |query: Bound<'static>| {
            query
                .bind(stamp(window.unwrap_or(filter.since)))
                .bind(stamp(before))
                .bind(Uuid::from_bytes(operation.to_bytes()))
                .bind(filter.state)
                .bind(filter.scope.as_ref().map(|scope| scope.as_str().to_owned()))
                .bind(filter.fingerprint.map(|it| it.to_bytes().to_vec()))
                .bind(filter.route.clone())
                .bind(filter.route.as_deref().map(|route| Value::from(route).to_string()))
                .bind(i64::from(filter.limit))
                .bind(filter.may_skip_answered)
        };
        let rows = self.call(Kind::Search).fetch(statement, bind).await?;
        let mut listing = Listing::default();
        listing.next = match rows.last().filter(|_| rows.len() >= filter.limit as usize) {
            Some(last) => Some((columns(last).time("created_at")?, columns(last).operation_id()?)),
            None => window.map(Filter::at),
        };
        let mut records = Vec::new();
        for row in rows.iter().map(columns) {
            match row.record() {
                Ok(record) => records.push(record),
                Err(error) => {
                    error!(%error, "a record cannot be read; correct it in SQL");
                    let name = row.id().map(|id| id.name());
                    listing.unreadable.push(name.unwrap_or(row.operation_id()?.to_string()));
                }
            }
        }
        listing.records = self.with_parts(records).await?;
        listing.records.retain(|record| filter.matches(record));
        Ok(listing)
    }

    /// Chooses the index, and the time at which the statement has to stop.
    async fn choose_statement(&self, filter: &Filter) -> Result<(Statement, Option<SystemTime>), StoreError> {
        let call = || self.call(Kind::Search);
        if filter.state == Some("in_progress") {
            return Ok((Statement::ListInProgress, None));
        }
        if let Some(scope) = &filter.scope {
            let bind = |query: Bound<'static>| query.bind(scope.as_str().to_owned()).bind(SMALL_SCOPE);
            let rows = call().fetch(Statement::CountScope, bind).await?;
            if counted(&rows, Kind::Search, "records")? < SMALL_SCOPE.unsigned_abs() {
                return Ok((Statement::ListInScope, None));
            }
        }
        // The generic plan may sort all that it reads, so even a list without a filter needs a bound in time.
        let records = if filter.is_selective() { Filter::WINDOW } else { filter.limit };
        let bind = |query: Bound<'static>| {
            query.bind(stamp(filter.since)).bind(stamp(filter.before.0)).bind(i64::from(records))
        };
        let rows = call().fetch(Statement::ListWindow, bind).await?;
        Ok((Statement::ListNewest, rows.first().map(|row| columns(row).time("created_at")).transpose()?))
    }
}
