//! Implements `OutboxStore`: the calls of relays and operators.
//!
//! `Unencrypted` is the store below its encryption, and dereferences to the store.

use std::time::Duration;

use async_trait::async_trait;
use idem_core::{
    KeyId,
    admin::Admin as _,
    error::StoreError,
    outbox::{
        BatchRequest, ClaimedMessage, Cursor, DeadLetter, Depth, FailedMessage, MessageId, OutboxStore,
    },
    store::{OperationId, State},
};
use sqlx::{Row as _, sqlite::SqliteRow};
use uuid::Uuid;

use super::{claim::claim, id, list};
use crate::{
    connection::{
        clock::{self, micros, span},
        error::{Failure, named},
    },
    store::Unencrypted,
};

/// Counts the waiting messages and the dead letters. A delayed job counts as waiting only once it is due.
const DEPTH: &str = "
SELECT count(*), coalesce($1 - min(created_at), 0),
  (SELECT count(*) FROM (SELECT 1 FROM idempotency_key_outbox WHERE dead_at IS NOT NULL LIMIT 100000))
FROM (
  SELECT created_at FROM idempotency_key_outbox WHERE published_at IS NULL AND dead_at IS NULL AND created_at <= $1
  ORDER BY created_at LIMIT 100000)";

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
        claim(self, request, cursor).await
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
        named("relay", self.database.execute(query)).await
    }

    async fn mark_failed(&self, token: Uuid, failed: &[FailedMessage]) -> Result<Vec<MessageId>, StoreError> {
        const FAIL: &str = "
UPDATE idempotency_key_outbox
SET token = NULL, error = $4, tries = $5, due_at = $2 + $6, dead_at = iif($7, $2, NULL) WHERE id = $1 AND token = $3";
        named("relay", async {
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
        named("relay", self.database.execute(query)).await
    }

    async fn wait_for_jobs(&self, cursor: &mut Cursor) {
        self.database.job_commits.wait(cursor).await;
    }

    async fn is_in_progress(&self, id: &KeyId) -> Result<bool, StoreError> {
        Ok(self.find(id).await?.is_some_and(|record| record.state == State::InProgress))
    }

    async fn outbox_depth(&self) -> Result<Depth, StoreError> {
        named("outbox_depth", async {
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
        named("dead_letters", async {
            let rows = sqlx::query(DEAD).bind(limit).fetch_all(&mut *self.database.read().await?).await?;
            rows.iter().map(dead_letter).collect()
        })
        .await
    }

    async fn emit_again(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        // A claimed message is counted, and keeps its lease.
        let sql = about!(set "published_at = NULL, expires_at = NULL, dead_at = NULL, error = NULL,
            tries = iif(token IS NULL, 0, tries), due_at = iif(token IS NULL, $2, due_at)" where "true");
        named("emit_again", self.database.execute(|now| sqlx::query(sql).bind(list(ids)).bind(now))).await
    }

    async fn retry_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let sql =
            about!(set "dead_at = NULL, tries = 0, error = NULL, due_at = $2" where "dead_at IS NOT NULL");
        named("retry_dead_letters", self.database.execute(|now| sqlx::query(sql).bind(list(ids)).bind(now)))
            .await
    }

    async fn discard_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let sql = about!(delete where "dead_at IS NOT NULL");
        named("discard_dead_letters", self.database.execute(|_| sqlx::query(sql).bind(list(ids)))).await
    }

    async fn discard_messages(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let sql = about!(delete where "published_at IS NULL");
        named("discard_messages", self.database.execute(|_| sqlx::query(sql).bind(list(ids)))).await
    }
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
