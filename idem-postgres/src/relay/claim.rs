//! Claims a batch of messages for a relay.

use std::{collections::BTreeSet, time::Duration};

use idem_core::{
    error::StoreError,
    outbox::{BatchRequest, ClaimedMessage, OutboxStore as _, Outgoing},
    store::__private::Watermarks,
};
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    RELAY,
    backlog::Backlogs,
    due_times::StoreDueTimes,
    walk::{Claimed, Next, Walk, Window},
    windows,
};
use crate::{
    PostgresStore,
    connection::{Bound, Columns, Kind, micros, took_too_long},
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
    /// The search needs another call, even if this one has found nothing.
    is_unfinished: bool,
}

/// The due messages that one claim reads.
#[derive(Clone, Copy)]
enum Range {
    /// All from this due time on, in microseconds since 1970.
    From(i64),
    Window(Window),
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
        if batch.due_until.is_none() && !batch.is_unfinished && self.has_claimed {
            *self = Self::default();
            batch = self.search(store, request, watermarks).await?;
        }
        if batch.due_until.is_none() {
            return Ok(batch.is_unfinished.then(Vec::new));
        }
        self.batches = (self.batches + 1) % BATCHES_PER_RESCAN;
        self.from = batch.due_until.filter(|_| self.batches > 0);
        self.has_claimed |= !batch.messages.is_empty();
        if batch.blocked_keys.is_empty() {
            self.blocked_keys.clear();
        }
        self.blocked_keys.append(&mut batch.blocked_keys);
        // A search that began at the floor of an order key (see `claim_in`) may have skipped an earlier message.
        let maybe_out_of_order = self.backlogs.remove_unlisted(&mut batch.messages);
        if !maybe_out_of_order.is_empty() {
            store.release_messages(request.token, &maybe_out_of_order).await?;
        }
        Ok(Some(batch.messages))
    }

    /// Searches with one statement, or takes one step of a [walk](super::walk).
    async fn search(
        &self,
        store: &PostgresStore,
        request: &BatchRequest,
        watermarks: &Watermarks,
    ) -> Result<Batch, StoreError> {
        let walk = watermarks.walk(request);
        let searched = if walk.is_none() && store.window_size.get().is_none() {
            self.search_at_once(store, request, watermarks).await
        } else {
            Box::pin(self.search_window(store, request, watermarks, walk)).await
        };
        match searched {
            Err(error) if took_too_long(&error) => {
                windows::after_timeout(store, request, watermarks, error)?;
                Ok(Batch { is_unfinished: true, ..Batch::default() })
            }
            searched => searched,
        }
    }

    /// Claims from the next window of a walk, or from the first one of a new walk. One call reads only one
    /// window, since the lease of its messages counts from the call's start.
    async fn search_window(
        &self,
        store: &PostgresStore,
        request: &BatchRequest,
        watermarks: &Watermarks,
        walk: Option<Walk>,
    ) -> Result<Batch, StoreError> {
        // In each step, this call also notes the messages that the relay has freed.
        let watermark = watermarks.watermark(request, &StoreDueTimes(store)).await?;
        let mut walk = walk.unwrap_or_else(|| windows::new_walk(store, watermark));
        if !self.blocked_keys.is_empty() {
            walk.note_left_out_keys();
        }
        watermarks.keep_walk(request, walk);
        let began = Instant::now();
        let window = windows::next_window(store, &mut walk).await?;
        let batch = self.claim_in(store, request, Range::Window(window)).await?;
        let ended = Instant::now();
        let was_quick = ended - began < store.connections.call_timeout() / 8;
        let next = walk.step(Claimed { window, first_due_at: batch.due_from, was_quick, ended });
        windows::apply(store, request, watermarks, next);
        Ok(Batch { is_unfinished: matches!(next, Next::Continue(_)), ..batch })
    }

    /// Claims from the cursor on. Without a cursor, the search begins at the *watermark*, if there is one: a
    /// due time before which an earlier search found only messages that this relay cannot take, such as those
    /// of a paused topic.
    async fn search_at_once(
        &self,
        store: &PostgresStore,
        request: &BatchRequest,
        watermarks: &Watermarks,
    ) -> Result<Batch, StoreError> {
        if let Some(from) = self.from {
            return self.claim_in(store, request, Range::From(from)).await;
        }
        let watermark = watermarks.watermark(request, &StoreDueTimes(store)).await?;
        let batch = self.claim_in(store, request, Range::From(watermark.unwrap_or_default())).await?;
        // A search that left blocked keys out must not raise the watermark, since these keys may be free
        // again.
        if self.blocked_keys.is_empty() {
            watermarks.note_search(request, watermark, batch.due_from, &StoreDueTimes(store)).await;
        }
        Ok(batch)
    }

    /// Sends one claim.
    async fn claim_in(
        &self,
        store: &PostgresStore,
        request: &BatchRequest,
        range: Range,
    ) -> Result<Batch, StoreError> {
        let (statement, from) = match range {
            Range::From(from) => (Statement::OutboxClaim, from),
            Range::Window(window) if window.is_one_instant() => {
                (Statement::OutboxClaimInstant, window.after.due_at)
            }
            Range::Window(window) => (Statement::OutboxClaimWindow, window.after.due_at),
        };
        let blocked_keys: Vec<_> = self.blocked_keys.iter().cloned().collect();
        // The *floor* of an order key is the sequence number at which the search for its first unpublished
        // message begins.
        let (keys_with_floor, floors) = self.backlogs.floors();
        let bind = |query: Bound<'static>| {
            let query = query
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
                .bind(&request.only_topics);
            let Range::Window(window) = range else { return query };
            let query = query.bind(window.after.seq).bind(window.after.id);
            if window.is_one_instant() {
                query.bind(window.until.seq).bind(window.until.id)
            } else {
                query.bind(window.until.due_at)
            }
        };
        let mut batch = Batch::default();
        for row in store.call(Kind::Relay).fetch(statement, bind).await? {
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
    let delay = Duration::from_micros(u64::try_from(row.value::<i64>("delay")?).unwrap_or_default());
    Ok(ClaimedMessage::new(message, row.value::<Vec<u8>>("headers")?, was_abandoned, delay))
}
