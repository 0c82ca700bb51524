//! Claims a batch of messages for a relay.

use std::{collections::BTreeSet, time::Duration};

use idem_core::{
    error::StoreError,
    outbox::{BatchRequest, ClaimedMessage, OutboxStore as _, Watermarks},
};
use uuid::Uuid;

use super::{RELAY, backlog::Backlogs, due_times::Times};
use crate::{
    Outgoing, PostgresStore,
    connection::{Bound, Columns, Kind, micros},
    sql::Statement,
};

/// A pass looks at all due messages again after so many batches.
const BATCHES: u32 = 10;

/// The cursor of a relay's pass through the due messages.
///
/// Published messages stay in the index while any transaction has an old snapshot. Without a cursor, each
/// batch would read all of them again. Messages that are committed late are found when the cursor is reset.
#[derive(Default)]
pub(super) struct PassCursor {
    /// The latest due time of the last batch, in microseconds since 1970.
    from: Option<i64>,
    batches: u32,
    /// The order keys that are left out, because another transaction held one of their rows.
    blocked_keys: BTreeSet<String>,
    backlogs: Backlogs,
    has_claimed: bool,
}

#[derive(Default)]
struct Batch {
    messages: Vec<ClaimedMessage>,
    /// The order keys with a message that cannot be published yet.
    blocked_keys: BTreeSet<String>,
    /// The earliest and the latest due time of these messages before the claim, in microseconds since 1970.
    due_from: Option<i64>,
    due_until: Option<i64>,
}

impl PassCursor {
    /// Claims the next batch. An order key is blocked while another transaction holds one of its rows.
    /// Blocked keys are left out only until a batch meets none, because rows are held for a moment, while a
    /// pass can last as long as messages arrive.
    pub(super) async fn claim(
        &mut self,
        store: &PostgresStore,
        request: &BatchRequest,
        watermarks: &Watermarks,
    ) -> Result<Option<Vec<ClaimedMessage>>, StoreError> {
        self.backlogs.read_ahead(store, request.limit).await?;
        let mut batch = self.search(store, request, watermarks).await?;
        // A message that was committed late may lie before the cursor, and block its order key.
        if batch.due_until.is_none() && self.has_claimed {
            *self = Self::default();
            batch = self.search(store, request, watermarks).await?;
        }
        if batch.due_until.is_none() {
            return Ok(None);
        }
        self.batches = (self.batches + 1) % BATCHES;
        self.from = batch.due_until.filter(|_| self.batches > 0);
        self.has_claimed |= !batch.messages.is_empty();
        if batch.blocked_keys.is_empty() {
            self.blocked_keys.clear();
        }
        self.blocked_keys.append(&mut batch.blocked_keys);
        let unproven = self.backlogs.verify(&mut batch.messages);
        if !unproven.is_empty() {
            store.release_messages(request.token, &unproven).await?;
        }
        Ok(Some(batch.messages))
    }

    /// Claims from the cursor on. Without a cursor, the search begins at the watermark, behind the backlog
    /// that the relay cannot take.
    async fn search(
        &self,
        store: &PostgresStore,
        request: &BatchRequest,
        watermarks: &Watermarks,
    ) -> Result<Batch, StoreError> {
        if let Some(from) = self.from {
            return self.take(store, request, from).await;
        }
        let watermark = watermarks.watermark(request, &Times(store)).await?;
        let batch = self.take(store, request, watermark.unwrap_or_default()).await?;
        // The keys that were left out may be free again.
        if self.blocked_keys.is_empty() {
            watermarks.note_search(request, watermark, batch.due_from, &Times(store)).await;
        }
        Ok(batch)
    }

    async fn take(
        &self,
        store: &PostgresStore,
        request: &BatchRequest,
        from: i64,
    ) -> Result<Batch, StoreError> {
        let without: Vec<_> = self.blocked_keys.iter().cloned().collect();
        let (keys, floors) = self.backlogs.floors();
        let bind = |query: Bound<'static>| {
            query
                .bind(request.token)
                .bind(micros(request.lease))
                .bind(i64::from(request.limit))
                .bind(request.skip_dead_letters)
                .bind(&without)
                .bind(from)
                .bind(&request.paused_topics)
                .bind(&keys)
                .bind(&floors)
                .bind(&request.first_tries)
                .bind(&request.only_topics)
        };
        let mut batch = Batch::default();
        for row in store.call(Kind::Relay).fetch(Statement::OutboxClaim, bind).await? {
            let columns = Columns::of(&row, RELAY);
            let due_at: i64 = columns.value("due_at")?;
            batch.due_from = Some(batch.due_from.map_or(due_at, |from| from.min(due_at)));
            batch.due_until = batch.due_until.max(Some(due_at));
            if columns.value("claimed")? {
                batch.messages.push(claimed(&columns)?);
            } else {
                batch.blocked_keys.insert(columns.value("order_key")?);
            }
        }
        Ok(batch)
    }
}

fn claimed(row: &Columns<'_>) -> Result<ClaimedMessage, StoreError> {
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
    let claimed = ClaimedMessage::new(message, row.value::<Vec<u8>>("headers")?, row.value("unsettled")?);
    let delay = u64::try_from(row.value::<i64>("delay")?).unwrap_or_default();
    Ok(claimed.remaining_delay(Duration::from_micros(delay)))
}
