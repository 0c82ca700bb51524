//! The calls of relays, watermarks and operators.

use std::time::Duration;

use async_trait::async_trait;
use idem_core::{
    KeyId,
    error::StoreError,
    outbox::{
        BatchRequest, ClaimedMessage, Cursor, DeadLetter, Depth, FailedMessage, MessageId, OutboxStore,
        Outgoing,
    },
    store::{__private::DueTimes, State},
};
use uuid::Uuid;

use super::{
    Action, MemoryOutbox, micros,
    table::{Row, Stage},
};

/// [`Depth`] counts up to this number.
const MAX_DEPTH: usize = 100_000;

#[async_trait]
impl OutboxStore for MemoryOutbox {
    async fn claim_messages(
        &self,
        request: &BatchRequest,
        cursor: &mut Cursor,
    ) -> Result<Option<Vec<ClaimedMessage>>, StoreError> {
        let watermarks = cursor.watermarks();
        let watermark = watermarks.watermark(request, self).await?;
        self.round_trip().await?;
        let now = self.now();
        let mut messages = Vec::new();
        let mut due_times = Vec::new();
        {
            let table = &mut self.state().table;
            let ids = table.search(request, watermark.unwrap_or(i64::MIN), now);
            let claim = |row: &mut Row| {
                messages.push(claimed(row, now));
                due_times.push(row.due_at);
                row.due_at = now + micros(request.lease);
                row.token = Some(request.token);
                row.tries += 1;
            };
            table.update(&ids, |_| true, claim);
        }
        self.note(Action::Claimed, request.token, messages.iter().map(|it| it.message().id()));
        watermarks.note_search(request, watermark, due_times.into_iter().min(), self).await;
        Ok((!messages.is_empty()).then_some(messages))
    }

    async fn mark_published(
        &self,
        token: Uuid,
        ids: &[MessageId],
        keep: Duration,
    ) -> Result<u64, StoreError> {
        self.note(Action::Published, token, ids.iter().copied());
        self.round_trip().await?;
        if keep.is_zero() {
            return Ok(self.state().table.delete(ids, held_by(token)));
        }
        let now = self.now();
        Ok(self.state().table.update(ids, held_by(token), |row| {
            row.stage = Stage::Published { since: now, expires_at: now + micros(keep) };
            row.token = None;
            row.error = None;
        }))
    }

    async fn mark_failed(&self, token: Uuid, failed: &[FailedMessage]) -> Result<Vec<MessageId>, StoreError> {
        self.note(Action::Failed, token, failed.iter().map(|it| it.id));
        self.round_trip().await?;
        let now = self.now();
        let table = &mut self.state().table;
        let mut marked = Vec::new();
        for failure in failed {
            table.update(&[failure.id], held_by(token), |row| {
                row.stage = if failure.is_dead { Stage::Dead { since: now } } else { Stage::Waiting };
                row.token = None;
                row.error = Some(failure.error.clone());
                row.tries = failure.tries;
                row.due_at = now + micros(failure.retry_after);
                marked.push(row.id);
            });
        }
        Ok(marked)
    }

    async fn release_messages(&self, token: Uuid, ids: &[MessageId]) -> Result<u64, StoreError> {
        self.note(Action::Released, token, ids.iter().copied());
        self.round_trip().await?;
        let now = self.now();
        Ok(self.state().table.update(ids, held_by(token), |row| {
            row.token = None;
            row.tries -= 1;
            row.due_at = now;
        }))
    }

    async fn wait_for_jobs(&self, cursor: &mut Cursor) {
        self.job_commits.wait(cursor).await;
    }

    async fn is_in_progress(&self, id: &KeyId) -> Result<bool, StoreError> {
        Ok(self.keys.find(id).await?.is_some_and(|record| record.state == State::InProgress))
    }

    async fn outbox_depth(&self) -> Result<Depth, StoreError> {
        let now = self.now();
        let table = &self.state().table;
        let waiting = || table.rows().filter(|row| row.stage == Stage::Waiting && row.created_at <= now);
        Ok(Depth {
            waiting: waiting().take(MAX_DEPTH).count() as u64,
            dead: table.rows().filter(|row| row.is_dead()).take(MAX_DEPTH).count() as u64,
            oldest: span(waiting().map(|row| now - row.created_at).max().unwrap_or_default()),
        })
    }

    async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError> {
        let now = self.now();
        let table = &self.state().table;
        let mut dead: Vec<_> = table.rows().filter_map(|row| Some((row.dead_since()?, row))).collect();
        dead.sort_by_key(|(since, _)| *since);
        let letter = |(since, row): (i64, &Row)| DeadLetter {
            id: row.id,
            topic: row.message.topic().to_owned(),
            operation: row.operation,
            tries: row.tries,
            error: row.error.clone().unwrap_or_default(),
            dead_for: span(now - since),
        };
        Ok(dead.into_iter().take(limit as usize).map(letter).collect())
    }

    async fn emit_again(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let now = self.now();
        Ok(self.state().table.update(ids, |_| true, |row| row.restart(now)))
    }

    async fn retry_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let now = self.now();
        Ok(self.state().table.update(ids, Row::is_dead, |row| row.restart(now)))
    }

    async fn discard_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        Ok(self.state().table.delete(ids, Row::is_dead))
    }

    async fn discard_messages(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        Ok(self.state().table.delete(ids, |row| !row.is_published()))
    }
}

#[async_trait]
impl DueTimes for MemoryOutbox {
    async fn first_of_keys(
        &self,
        keys: &[String],
        skip_dead_letters: bool,
    ) -> Result<Option<i64>, StoreError> {
        let table = &self.state().table;
        let first = keys.iter().filter_map(|key| table.unpublished(key, skip_dead_letters).next());
        Ok(first.filter(|(_, row)| !row.is_dead()).map(|(_, row)| row.due_at).min())
    }

    async fn count_before(&self, time: i64, margin: Duration, most: u32) -> Result<(i64, u32), StoreError> {
        let time = time.min(self.now() - micros(margin));
        Ok((time, self.state().table.count_due_before(time, most)))
    }
}

fn held_by(token: Uuid) -> impl Fn(&Row) -> bool {
    move |row| row.token == Some(token)
}

fn claimed(row: &Row, now: i64) -> ClaimedMessage {
    let stored = &row.message;
    let mut message = Outgoing::new(row.id, stored.topic(), stored.content_type(), stored.payload().clone());
    if let Some(key) = stored.order_key() {
        message = message.ordered_by(key);
    }
    let delay = span(row.created_at - now);
    ClaimedMessage::new(message.tried(row.tries), stored.encode_headers(), row.token.is_some(), delay)
}

/// Converts microseconds to a duration, which is zero for a negative number.
fn span(micros: i64) -> Duration {
    Duration::from_micros(u64::try_from(micros).unwrap_or_default())
}
