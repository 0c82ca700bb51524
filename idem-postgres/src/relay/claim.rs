//! Claims a batch of messages for a relay.

use std::{collections::BTreeSet, time::Duration};

use idem_core::{
    error::StoreError,
    outbox::{BatchRequest, ClaimedMessage, OutboxStore as _, Watermarks},
};
use uuid::Uuid;

use super::{RELAY, backlog::Backlogs, due_times::StoreDueTimes};
use crate::{
    Outgoing, PostgresStore,
    connection::{Bound, Columns, Kind, micros},
    sql::Statement,
};

/// After this many batches the cursor is reset, so that the pass finds messages that were committed late.
const BATCHES_PER_RESCAN: u32 = 10;

/// The cursor of a relay's pass through the due messages.
///
/// Published messages stay in the index while any transaction has an old snapshot. Without a cursor, each
/// batch would read all of them again. Messages that are committed late are found when the cursor is reset.
#[derive(Default)]
pub(super) struct PassCursor {
    /// The latest due time of the last batch, in microseconds since 1970.
    from: Option<i64>,
    /// The number of batches since the cursor was last reset.
    batches: u32,
    /// The order keys that are left out, because another transaction held one of their rows.
    blocked_keys: BTreeSet<String>,
    backlogs: Backlogs,
    /// Whether the pass has claimed a message since its state was last cleared.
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
        self.backlogs.list_busy_keys(store, request.limit).await?;
        let mut batch = self.search(store, request, watermarks).await?;
        // A message that was committed late may lie before the cursor, and block its order key.
        if batch.due_until.is_none() && self.has_claimed {
            *self = Self::default();
            batch = self.search(store, request, watermarks).await?;
        }
        if batch.due_until.is_none() {
            return Ok(None);
        }
        self.batches = (self.batches + 1) % BATCHES_PER_RESCAN;
        self.from = batch.due_until.filter(|_| self.batches > 0);
        self.has_claimed |= !batch.messages.is_empty();
        if batch.blocked_keys.is_empty() {
            self.blocked_keys.clear();
        }
        self.blocked_keys.append(&mut batch.blocked_keys);
        // A search that began at a floor may have skipped an earlier message of the same order key.
        let maybe_out_of_order = self.backlogs.remove_unlisted(&mut batch.messages);
        if !maybe_out_of_order.is_empty() {
            store.release_messages(request.token, &maybe_out_of_order).await?;
        }
        Ok(Some(batch.messages))
    }

    /// Claims from the cursor on. Without a cursor, the search begins at the *watermark*, if there is one: a
    /// due time before which an earlier search found only messages that this relay cannot take, such as those
    /// of a paused topic.
    async fn search(
        &self,
        store: &PostgresStore,
        request: &BatchRequest,
        watermarks: &Watermarks,
    ) -> Result<Batch, StoreError> {
        if let Some(from) = self.from {
            return self.claim_from(store, request, from).await;
        }
        let watermark = watermarks.watermark(request, &StoreDueTimes(store)).await?;
        let batch = self.claim_from(store, request, watermark.unwrap_or_default()).await?;
        // A search that left blocked keys out must not raise the watermark, since these keys may be free
        // again.
        if self.blocked_keys.is_empty() {
            watermarks.note_search(request, watermark, batch.due_from, &StoreDueTimes(store)).await;
        }
        Ok(batch)
    }

    /// Sends one claim for the messages that are due at or after `from`, in microseconds since 1970.
    async fn claim_from(
        &self,
        store: &PostgresStore,
        request: &BatchRequest,
        from: i64,
    ) -> Result<Batch, StoreError> {
        let blocked_keys: Vec<_> = self.blocked_keys.iter().cloned().collect();
        // The *floor* of an order key is the sequence number at which the search for its first unpublished
        // message begins.
        let (keys_with_floor, floors) = self.backlogs.floors();
        let bind = |query: Bound<'static>| {
            query
                .bind(request.token)
                .bind(micros(request.lease))
                .bind(i64::from(request.limit))
                .bind(request.skip_dead_letters)
                .bind(&blocked_keys)
                .bind(from)
                .bind(&request.paused_topics)
                .bind(&keys_with_floor)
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
                batch.messages.push(claimed_message(&columns)?);
            } else {
                batch.blocked_keys.insert(columns.value("order_key")?);
            }
        }
        Ok(batch)
    }
}

fn claimed_message(row: &Columns<'_>) -> Result<ClaimedMessage, StoreError> {
    // The statement has already counted this claim as a try.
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
    let was_abandoned = row.value("was_abandoned")?;
    let claimed = ClaimedMessage::new(message, row.value::<Vec<u8>>("headers")?, was_abandoned);
    let delay = u64::try_from(row.value::<i64>("delay")?).unwrap_or_default();
    Ok(claimed.remaining_delay(Duration::from_micros(delay)))
}
