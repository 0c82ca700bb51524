//! A claimed batch, and the writes that need its token.

use std::collections::BTreeSet;

use bytes::Bytes;
use idem_core::{StoredResponse, error::StoreError};
use sqlx::SqlStr;
use tokio::time::Instant;
use uuid::Uuid;

use super::{Relay, batch::Failure};
use crate::{
    MessageId, Outgoing,
    connection::{Bound, Call, Columns, micros},
};

const OPERATION: &str = "relay";

/// The backoff after failures, in microseconds: 1 s at first, 15 minutes at most.
const FIRST_PAUSE: i64 = 1_000_000;
const LONGEST_PAUSE: i64 = 15 * 60 * 1_000_000;

/// A claimed message. With an error, it becomes a dead letter without being published.
pub(super) type Taken = (Outgoing, Option<String>);

/// Messages that belong to this relay until its lease ends.
pub(super) struct Claim<'r> {
    relay: &'r Relay,
    token: Uuid,
    /// The end of the lease on this process' clock, counted from before the statement was sent.
    pub(super) until: Instant,
    pub(super) messages: Vec<Taken>,
    /// The order keys with a message that cannot be published yet.
    pub(super) stopped: BTreeSet<String>,
    /// The latest due time of these messages before the claim, in microseconds since 1970.
    pub(super) due_until: Option<i64>,
}

impl<'r> Claim<'r> {
    /// Claims a batch of messages that are due `from` this time, in microseconds since 1970, without the order keys in `without`. If
    /// the broker is down, the batch has only as many messages as are published at the same time.
    pub(super) async fn take(
        relay: &'r Relay,
        from: Option<i64>,
        without: &BTreeSet<String>,
    ) -> Result<Self, StoreError> {
        let few = if relay.health().is_down { relay.concurrency } else { usize::MAX };
        let batch = i64::from(relay.batch).min(i64::try_from(few).unwrap_or(i64::MAX));
        let (token, until) = (Uuid::new_v4(), Instant::now() + relay.lease);
        let call = Call::start(&relay.store, OPERATION);
        let without: Vec<_> = without.iter().cloned().collect();
        let bind = |query: Bound<'static>| {
            query
                .bind(token)
                .bind(micros(relay.lease))
                .bind(batch)
                .bind(relay.skip_dead_letters)
                .bind(without.clone())
                .bind(from.unwrap_or_default())
        };
        let rows = call.answer(&relay.store.outbox.sql.claim, bind).await?;
        let (mut messages, mut stopped, mut due_until) = (Vec::new(), BTreeSet::new(), None);
        for row in &rows {
            let columns = Columns::of(row, OPERATION);
            due_until = due_until.max(Some(columns.value::<i64>("due_at")?));
            if columns.value("claimed")? {
                messages.push(taken(&columns, relay.max_tries)?);
            } else {
                stopped.insert(columns.value("order_key")?);
            }
        }
        Ok(Self { relay, token, until, messages, stopped, due_until })
    }

    /// Marks messages as published, and returns how many it marked.
    pub(super) async fn mark(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let (sql, keep) = (&self.relay.store.outbox.sql, self.relay.keep);
        let settled = if keep.is_zero() {
            self.settle(&sql.remove, ids, |query| query).await
        } else {
            self.settle(&sql.mark, ids, |query| query.bind(micros(keep))).await
        };
        Ok(settled?.0)
    }

    /// Records failures. Only those of the messages in `counted` count as tries. Returns how many it recorded, and how many of these
    /// messages became dead letters.
    pub(super) async fn fail(
        &self,
        failed: &[Failure],
        counted: &BTreeSet<MessageId>,
    ) -> Result<(u64, u64), StoreError> {
        let ids: Vec<_> = failed.iter().map(|failure| failure.id).collect();
        let errors: Vec<_> = failed.iter().map(|failure| failure.error.clone()).collect();
        let finals: Vec<_> = failed.iter().map(|failure| failure.is_final).collect();
        let counts: Vec<_> = failed.iter().map(|it| it.is_final || counted.contains(&it.id)).collect();
        let max_tries = i32::try_from(self.relay.max_tries).unwrap_or(i32::MAX);
        self.settle(&self.relay.store.outbox.sql.fail, &ids, |query| {
            query
                .bind(errors.clone())
                .bind(max_tries)
                .bind(FIRST_PAUSE)
                .bind(LONGEST_PAUSE)
                .bind(finals.clone())
                .bind(counts.clone())
        })
        .await
    }

    /// Releases messages that were not tried, and returns how many it released.
    pub(super) async fn give_back(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        Ok(self.settle(&self.relay.store.outbox.sql.give_back, ids, |query| query).await?.0)
    }

    async fn settle(
        &self,
        sql: &SqlStr,
        ids: &[MessageId],
        bind: impl Fn(Bound<'static>) -> Bound<'static> + Send + Sync,
    ) -> Result<(u64, u64), StoreError> {
        if ids.is_empty() {
            return Ok((0, 0));
        }
        let ids: Vec<Uuid> = ids.iter().map(|id| id.uuid()).collect();
        let call = Call::start(&self.relay.store, OPERATION);
        let rows = call.answer(sql, |query| bind(query.bind(self.token).bind(ids.clone()))).await?;
        rows.first().map_or(Ok((0, 0)), |row| {
            let row = Columns::of(row, OPERATION);
            Ok((row.value::<i64>("settled")?.unsigned_abs(), row.value::<i64>("dead")?.unsigned_abs()))
        })
    }
}

/// Reads a row. A message that cannot be published does not fail the batch. It fails like any other, and becomes a dead letter.
fn taken(row: &Columns<'_>, max_tries: u32) -> Result<Taken, StoreError> {
    let tries = row.value::<i32>("tries")?.unsigned_abs().saturating_sub(1);
    let message = Outgoing::new(
        row.value::<Uuid>("id")?.into(),
        row.value::<String>("topic")?,
        row.value::<String>("content_type")?,
        row.value::<Vec<u8>>("payload")?,
    )
    .tried(tries);
    let message = match row.value::<Option<String>>("order_key")? {
        Some(order_key) => message.ordered_by(order_key),
        None => message,
    };
    // The message itself may be the reason why its relays died.
    if tries >= max_tries && row.value("unsettled")? {
        let error = format!("claimed {tries} times, and the last relay stopped without recording a result");
        return Ok((message, Some(error)));
    }
    let Ok(lines) = StoredResponse::from_columns(200, row.value::<Vec<u8>>("headers")?, Bytes::new()) else {
        return Ok((message, Some("its headers do not decode".to_owned())));
    };
    let add =
        |message: Outgoing, (name, value): &(String, Bytes)| message.header(name.clone(), value.clone());
    Ok((lines.headers().iter().fold(message, add), None))
}
