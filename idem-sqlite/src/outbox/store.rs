//! The outbox as relays and operators see it.

use std::time::Duration;

use async_trait::async_trait;
use idem_core::{
    KeyId,
    admin::Admin as _,
    error::StoreError,
    outbox::{BatchRequest, ClaimedMessage, Cursor, DeadLetter, Depth, FailedMessage, OutboxStore},
    store::{OperationId, State},
};
use sqlx::{Row as _, sqlite::SqliteRow};
use uuid::Uuid;

use crate::{
    MessageId, Outgoing,
    connection::{
        clock::{self, micros, span},
        error::{Failure, told},
    },
    store::Unencrypted,
};

/// Reads at most `$2` messages that became due from `$7` to `$1`, without the topics `$4`, unless a topic is in `$5` and the
/// message has not failed yet. Unless `$6` is null, it reads only those topics.
///
/// A message with an order key is picked only if the first one of its key is picked before it, and is read
/// only if no earlier one was left out (`gap`). A dead letter stops its key, unless `$3`.
const DUE: &str = "
WITH paused AS MATERIALIZED (SELECT value FROM json_each($4)),
first_tries AS MATERIALIZED (SELECT value FROM json_each($5)),
only_topics AS MATERIALIZED (SELECT value FROM json_each($6)),
picked AS MATERIALIZED (
  SELECT seq, order_key FROM idempotency_key_outbox m
  WHERE published_at IS NULL AND dead_at IS NULL AND due_at BETWEEN $7 AND $1
    AND (topic NOT IN paused OR error IS NULL AND topic IN first_tries)
    AND ($6 IS NULL OR topic IN only_topics)
    AND (order_key IS NULL OR (
      SELECT h.dead_at IS NULL AND h.due_at <= m.due_at
        AND (h.topic NOT IN paused OR h.error IS NULL AND h.topic IN first_tries)
        AND ($6 IS NULL OR h.topic IN only_topics)
      FROM idempotency_key_outbox h
      WHERE h.order_key = m.order_key AND h.published_at IS NULL AND (h.dead_at IS NULL OR NOT $3)
      ORDER BY h.seq LIMIT 1))
  ORDER BY due_at, seq LIMIT $2),
gap AS MATERIALIZED (
  SELECT k.order_key, (
    SELECT e.seq FROM idempotency_key_outbox e
    WHERE e.order_key = k.order_key AND e.published_at IS NULL AND (e.dead_at IS NULL OR NOT $3)
      AND e.seq NOT IN (SELECT seq FROM picked)
    ORDER BY e.seq LIMIT 1) AS seq
  FROM (SELECT DISTINCT order_key FROM picked) k)
SELECT m.* FROM picked p CROSS JOIN idempotency_key_outbox m ON m.seq = p.seq
LEFT JOIN gap ON gap.order_key = p.order_key WHERE gap.seq IS NULL OR p.seq < gap.seq ORDER BY p.seq";

/// A delayed job waits only from its time on.
const DEPTH: &str = "
SELECT count(*), coalesce($1 - min(created_at), 0),
  (SELECT count(*) FROM (SELECT 1 FROM idempotency_key_outbox WHERE dead_at IS NOT NULL LIMIT 100000))
FROM (
  SELECT created_at FROM idempotency_key_outbox WHERE published_at IS NULL AND dead_at IS NULL AND created_at <= $1
  ORDER BY created_at LIMIT 100000)";

/// Where the last claim began. Claims of jobs are small, and each would read the backlogs of other topics again.
#[derive(Default)]
struct Place {
    from: Option<i64>,
    claims: u32,
}

impl Place {
    /// After so many claims, one looks for older messages whose order key has become free.
    const CLAIMS: u32 = 20;

    fn start(&mut self) -> Option<i64> {
        self.claims = (self.claims + 1) % Self::CLAIMS;
        self.from.filter(|_| self.claims > 0)
    }
}

/// A statement about the messages `$1`.
macro_rules! about {
    (delete where $condition:literal) => {
        concat!("DELETE FROM idempotency_key_outbox", about!($condition))
    };
    (set $columns:literal where $condition:literal) => {
        concat!("UPDATE idempotency_key_outbox SET ", $columns, about!($condition))
    };
    ($condition:literal) => {
        concat!(" WHERE id IN (SELECT value FROM json_each($1)) AND ", $condition)
    };
}

#[async_trait]
impl OutboxStore for Unencrypted {
    async fn claim_messages(
        &self,
        request: &BatchRequest,
        cursor: &mut Cursor,
    ) -> Result<Option<Vec<ClaimedMessage>>, StoreError> {
        let database = &self.database;
        let due = |from: i64, now: i64, limit: u32| {
            sqlx::query(DUE)
                .bind(now)
                .bind(limit)
                .bind(request.skip_dead_letters)
                .bind(list(&request.paused_topics))
                .bind(list(&request.first_tries))
                .bind(request.only_topics.as_deref().map(list))
                .bind(from)
        };
        told("relay", async {
            // An idle relay takes no lock.
            let first_due = async |from: i64| -> Result<Option<i64>, Failure> {
                let row = due(from, clock::now(), 1).fetch_optional(&mut *database.read().await?).await?;
                Ok(row.map(|row| row.try_get("due_at")).transpose()?)
            };
            let place = cursor.state::<Place>();
            let mut from = None;
            if let Some(start) = place.start().filter(|_| request.only_topics.is_some()) {
                from = first_due(start).await?;
            }
            if from.is_none() {
                from = first_due(i64::MIN).await?;
            }
            place.from = from;
            // The older messages of other topics are not read again under the write lock.
            let Some(from) = from else { return Ok(None) };
            let mut write = database.write().await?;
            let now = write.time();
            let rows = due(from, now, request.limit).fetch_all(&mut *write).await?;
            let ids = rows.iter().map(id).collect::<Result<Vec<_>, _>>()?;
            let messages = rows.iter().map(|row| claimed(row, now)).collect::<Result<Vec<_>, _>>()?;
            let claim = sqlx::query(about!(set "due_at = $2, token = $3, tries = tries + 1" where "true"));
            let claim =
                claim.bind(list(&ids)).bind(now + micros(request.lease)).bind(request.token.to_string());
            claim.execute(&mut *write).await?;
            write.end(database, !ids.is_empty()).await?;
            Ok((!ids.is_empty()).then_some(messages))
        })
        .await
    }

    async fn mark_published(
        &self,
        token: Uuid,
        ids: &[MessageId],
        keep: Duration,
    ) -> Result<u64, StoreError> {
        let mark = about!(set "published_at = $2, expires_at = $2 + $4, token = NULL, error = NULL" where "token = $3");
        let sql = if keep.is_zero() { about!(delete where "token = $3") } else { mark };
        let query =
            |now| sqlx::query(sql).bind(list(ids)).bind(now).bind(token.to_string()).bind(micros(keep));
        told("relay", self.database.execute(query)).await
    }

    async fn mark_failed(&self, token: Uuid, failed: &[FailedMessage]) -> Result<Vec<MessageId>, StoreError> {
        const FAIL: &str = "
UPDATE idempotency_key_outbox
SET token = NULL, error = $4, tries = $5, due_at = $2 + $6, dead_at = iif($7, $2, NULL) WHERE id = $1 AND token = $3";
        told("relay", async {
            let mut write = self.database.write().await?;
            let (now, mut marked) = (write.time(), Vec::new());
            for it in failed {
                let query = sqlx::query(FAIL).bind(it.id.to_string()).bind(now).bind(token.to_string());
                let query =
                    query.bind(&it.error).bind(it.tries).bind(micros(it.retry_after)).bind(it.is_dead);
                marked.extend((query.execute(&mut *write).await?.rows_affected() > 0).then_some(it.id));
            }
            write.end(&self.database, !marked.is_empty()).await?;
            Ok(marked)
        })
        .await
    }

    async fn release_messages(&self, token: Uuid, ids: &[MessageId]) -> Result<u64, StoreError> {
        let sql = about!(set "due_at = $2, token = NULL, tries = tries - 1" where "token = $3");
        let query = |now| sqlx::query(sql).bind(list(ids)).bind(now).bind(token.to_string());
        told("relay", self.database.execute(query)).await
    }

    async fn wait_for_jobs(&self, cursor: &mut Cursor) {
        self.database.job_commits.wait(cursor).await;
    }

    async fn is_in_progress(&self, id: &KeyId) -> Result<bool, StoreError> {
        Ok(self.find(id).await?.is_some_and(|record| record.state == State::InProgress))
    }

    async fn outbox_depth(&self) -> Result<Depth, StoreError> {
        told("outbox_depth", async {
            let query = sqlx::query_as(DEPTH).bind(clock::now());
            let (waiting, oldest, dead) = query.fetch_one(&mut *self.database.read().await?).await?;
            Ok(Depth { waiting, dead, oldest: span(oldest) })
        })
        .await
    }

    async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError> {
        const DEAD: &str = "
SELECT id, topic, operation, tries, error, dead_at FROM idempotency_key_outbox
WHERE dead_at IS NOT NULL ORDER BY dead_at LIMIT $1";
        told("dead_letters", async {
            let rows = sqlx::query(DEAD).bind(limit).fetch_all(&mut *self.database.read().await?).await?;
            rows.iter().map(dead_letter).collect()
        })
        .await
    }

    async fn emit_again(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        // A claimed message is counted, and keeps its lease.
        let sql = about!(set "published_at = NULL, expires_at = NULL, dead_at = NULL, error = NULL,
            tries = iif(token IS NULL, 0, tries), due_at = iif(token IS NULL, $2, due_at)" where "true");
        told("emit_again", self.database.execute(|now| sqlx::query(sql).bind(list(ids)).bind(now))).await
    }

    async fn retry_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let sql =
            about!(set "dead_at = NULL, tries = 0, error = NULL, due_at = $2" where "dead_at IS NOT NULL");
        told("retry_dead_letters", self.database.execute(|now| sqlx::query(sql).bind(list(ids)).bind(now)))
            .await
    }

    async fn discard_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let sql = about!(delete where "dead_at IS NOT NULL");
        told("discard_dead_letters", self.database.execute(|_| sqlx::query(sql).bind(list(ids)))).await
    }

    async fn discard_messages(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let sql = about!(delete where "published_at IS NULL");
        told("discard_messages", self.database.execute(|_| sqlx::query(sql).bind(list(ids)))).await
    }
}

/// SQLite takes a list as JSON.
pub(super) fn list(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<serde_json::Value>().to_string()
}

fn id(row: &SqliteRow) -> Result<MessageId, Failure> {
    Uuid::try_parse(row.try_get("id")?).map(MessageId::from).map_err(|_| Failure::column("id"))
}

fn claimed(row: &SqliteRow, now: i64) -> Result<ClaimedMessage, Failure> {
    let text = |column: &str| row.try_get::<&str, _>(column);
    let bytes = |column: &str| row.try_get::<Vec<u8>, _>(column);
    let mut message = Outgoing::new(id(row)?, text("topic")?, text("content_type")?, bytes("payload")?);
    if let Some(key) = row.try_get::<Option<&str>, _>("order_key")? {
        message = message.ordered_by(key);
    }
    let was_abandoned = row.try_get::<Option<&str>, _>("token")?.is_some();
    let claimed = ClaimedMessage::new(message.tried(row.try_get("tries")?), bytes("headers")?, was_abandoned);
    Ok(claimed.remaining_delay(span(row.try_get::<i64, _>("created_at")? - now)))
}

fn dead_letter(row: &SqliteRow) -> Result<DeadLetter, Failure> {
    let operation = row.try_get::<Option<&[u8]>, _>("operation")?;
    Ok(DeadLetter {
        id: id(row)?,
        topic: row.try_get("topic")?,
        operation: operation.and_then(|it| it.try_into().ok()).map(OperationId::from_bytes),
        tries: row.try_get("tries")?,
        error: row.try_get("error")?,
        dead_for: span(clock::now() - row.try_get::<i64, _>("dead_at")?),
    })
}
