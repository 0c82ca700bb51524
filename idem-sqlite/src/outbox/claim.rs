//! Claims a batch of messages for a relay. The search runs without the write lock, and only the messages that
//! it finds are checked again under the lock.

use std::time::Duration;

use async_trait::async_trait;
use idem_core::{
    error::StoreError,
    outbox::{BatchRequest, ClaimedMessage, Cursor, Outgoing},
    store::__private::DueTimes,
};
use sqlx::{Row as _, sqlite::SqliteRow};

use super::{id, list};
use crate::{
    SqliteStore,
    connection::{
        Bound,
        clock::{self, micros, span},
        error::{Failure, named},
    },
};

/// Defines `picked`: at most `$2` of the messages in `source` that are due at `$1`. It leaves out the paused
/// topics `$4`, unless a topic is also in `$5` and the message has not failed yet. If `$6` is not null, it
/// picks only the topics in `$6`.
///
/// A message with an order key is picked only if the first message of that key is picked before it, and meets
/// the condition `of_first`. A dead letter stops its order key, unless `$3` is true.
macro_rules! picked {
    ($source:literal, $of_first:literal) => {
        concat!(
            "
WITH paused AS MATERIALIZED (SELECT value FROM json_each($4)),
first_tries AS MATERIALIZED (SELECT value FROM json_each($5)),
only_topics AS MATERIALIZED (SELECT value FROM json_each($6)),
picked AS MATERIALIZED (
  SELECT seq, order_key, due_at FROM ",
            $source,
            " AND published_at IS NULL AND dead_at IS NULL AND due_at <= $1
    AND (topic NOT IN paused OR error IS NULL AND topic IN first_tries)
    AND ($6 IS NULL OR topic IN only_topics)
    AND (order_key IS NULL OR (
      SELECT h.dead_at IS NULL AND h.due_at <= m.due_at AND ",
            $of_first,
            "
        AND (h.topic NOT IN paused OR h.error IS NULL AND h.topic IN first_tries)
        AND ($6 IS NULL OR h.topic IN only_topics)
      FROM idempotency_key_outbox h
      WHERE h.order_key = m.order_key AND h.published_at IS NULL AND (h.dead_at IS NULL OR NOT $3)
      ORDER BY h.seq LIMIT 1))
  ORDER BY due_at, seq LIMIT $2)"
        )
    };
}

/// Picks from the messages that became due at `$7` or later. The first message of an order key has to be
/// among them too, or no message of that key could be claimed.
const SEARCH: &str = concat!(
    picked!("idempotency_key_outbox m WHERE due_at >= $7", "h.due_at >= $7"),
    " SELECT seq, due_at FROM picked"
);

/// Picks from the rows `$7`. A message is read only if no earlier message of its order key was left out
/// (`gap`).
const READ: &str = concat!(
    picked!("idempotency_key_outbox m NOT INDEXED WHERE seq IN (SELECT value FROM json_each($7))", "true"),
    ",
gap AS MATERIALIZED (
  SELECT k.order_key, (
    SELECT e.seq FROM idempotency_key_outbox e
    WHERE e.order_key = k.order_key AND e.published_at IS NULL AND (e.dead_at IS NULL OR NOT $3)
      AND e.seq NOT IN (SELECT seq FROM picked)
    ORDER BY e.seq LIMIT 1) AS seq
  FROM (SELECT DISTINCT order_key FROM picked) k)
SELECT m.* FROM picked p CROSS JOIN idempotency_key_outbox m ON m.seq = p.seq
LEFT JOIN gap ON gap.order_key = p.order_key WHERE gap.seq IS NULL OR p.seq < gap.seq ORDER BY p.seq"
);

const CLAIM: &str = "UPDATE idempotency_key_outbox SET due_at = $2, token = $3, tries = tries + 1
  WHERE id IN (SELECT value FROM json_each($1))";

const FIRST_OF_KEYS: &str = "
SELECT min((
  SELECT iif(dead_at IS NULL, due_at, NULL) FROM idempotency_key_outbox
  WHERE order_key = k.value AND published_at IS NULL AND (dead_at IS NULL OR NOT $2) ORDER BY seq LIMIT 1))
FROM json_each($1) k";

const COUNT_BEFORE: &str = "
SELECT count(*) FROM (
  SELECT 1 FROM idempotency_key_outbox WHERE published_at IS NULL AND dead_at IS NULL AND due_at < $1 LIMIT $2)";

/// The due time at which the relay's last claim began, and at which its next search for jobs begins. Claims
/// of jobs are small, and each would otherwise read the new messages of other topics again.
#[derive(Default)]
struct SearchPosition {
    from: Option<i64>,
    claims: u32,
}

impl SearchPosition {
    /// One in so many claims ignores this position, to find older messages whose order key has become free.
    const CLAIMS: u32 = 20;

    fn start(&mut self) -> Option<i64> {
        self.claims = (self.claims + 1) % Self::CLAIMS;
        self.from.filter(|_| self.claims > 0)
    }
}

pub(super) async fn claim(
    store: &SqliteStore,
    request: &BatchRequest,
    cursor: &mut Cursor,
) -> Result<Option<Vec<ClaimedMessage>>, StoreError> {
    let watermarks = cursor.watermarks();
    let position = cursor.state::<SearchPosition>();
    let mut found = Vec::new();
    if let Some(from) = position.start().filter(|_| request.only_topics.is_some()) {
        found = named("relay", search(store, request, from)).await?;
    }
    if found.is_empty() {
        let watermark = watermarks.watermark(request, &Times(store)).await?;
        found = named("relay", search(store, request, watermark.unwrap_or(i64::MIN))).await?;
        watermarks.note_search(request, watermark, first_due(&found), &Times(store)).await;
    }
    position.from = first_due(&found);
    // An idle relay takes no lock.
    if found.is_empty() { Ok(None) } else { named("relay", take(store, request, &found)).await.map(Some) }
}

/// Returns the row and the due time of each message.
async fn search(store: &SqliteStore, request: &BatchRequest, from: i64) -> Result<Vec<(i64, i64)>, Failure> {
    let query = bound(SEARCH, request, clock::now()).bind(from);
    let rows = query.fetch_all(&mut *store.database.read().await?).await?;
    rows.iter().map(|row| Ok((row.try_get("seq")?, row.try_get("due_at")?))).collect()
}

fn first_due(found: &[(i64, i64)]) -> Option<i64> {
    found.iter().map(|(_, due_at)| *due_at).min()
}

/// Claims the found messages under the write lock. Another relay may have taken them since the search. The
/// list is then empty, which tells the relay to call again.
async fn take(
    store: &SqliteStore,
    request: &BatchRequest,
    found: &[(i64, i64)],
) -> Result<Vec<ClaimedMessage>, Failure> {
    let wanted = found.iter().map(|(seq, _)| *seq).collect::<serde_json::Value>().to_string();
    let mut write = store.database.write().await?;
    let now = write.time();
    let rows = bound(READ, request, now).bind(wanted).fetch_all(&mut *write).await?;
    let ids = rows.iter().map(id).collect::<Result<Vec<_>, _>>()?;
    let messages = rows.iter().map(|row| claimed(row, now)).collect::<Result<Vec<_>, _>>()?;
    let claim = sqlx::query(CLAIM).bind(list(&ids)).bind(now + micros(request.lease));
    claim.bind(request.token.to_string()).execute(&mut *write).await?;
    write.end(&store.database, !ids.is_empty()).await?;
    Ok(messages)
}

fn bound(sql: &'static str, request: &BatchRequest, now: i64) -> Bound {
    sqlx::query(sql)
        .bind(now)
        .bind(request.limit)
        .bind(request.skip_dead_letters)
        .bind(list(&request.paused_topics))
        .bind(list(&request.first_tries))
        .bind(request.only_topics.as_deref().map(list))
}

fn claimed(row: &SqliteRow, now: i64) -> Result<ClaimedMessage, Failure> {
    let text = |column: &str| row.try_get::<&str, _>(column);
    let bytes = |column: &str| row.try_get::<Vec<u8>, _>(column);
    let mut message = Outgoing::new(id(row)?, text("topic")?, text("content_type")?, bytes("payload")?);
    if let Some(key) = row.try_get::<Option<&str>, _>("order_key")? {
        message = message.ordered_by(key);
    }
    let was_abandoned = row.try_get::<Option<&str>, _>("token")?.is_some();
    let delay = span(row.try_get::<i64, _>("created_at")? - now);
    Ok(ClaimedMessage::new(message.tried(row.try_get("tries")?), bytes("headers")?, was_abandoned, delay))
}

struct Times<'s>(&'s SqliteStore);

#[async_trait]
impl DueTimes for Times<'_> {
    async fn first_of_keys(
        &self,
        keys: &[String],
        skip_dead_letters: bool,
    ) -> Result<Option<i64>, StoreError> {
        let query = sqlx::query_scalar(FIRST_OF_KEYS).bind(list(keys)).bind(skip_dead_letters);
        named("relay", async { Ok(query.fetch_one(&mut *self.0.database.read().await?).await?) }).await
    }

    async fn count_before(&self, time: i64, margin: Duration, most: u32) -> Result<(i64, u32), StoreError> {
        let time = time.min(clock::now() - micros(margin));
        if most == 0 {
            return Ok((time, 0));
        }
        let query = sqlx::query_scalar(COUNT_BEFORE).bind(time).bind(most);
        named("relay", async { Ok((time, query.fetch_one(&mut *self.0.database.read().await?).await?)) })
            .await
    }
}
