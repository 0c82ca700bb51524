//! Lists queued jobs and failing events for operators.

use idem_core::admin::{JobFilter, JobListing, copy::StoredMessage};
use uuid::Uuid;

use super::list;
use crate::{
    SqliteStore,
    connection::{
        clock::{stored, time},
        error::Failure,
    },
    copy,
};

/// Two statements about the messages of one state that come after the time `$1` and the position `$2`. The
/// first reads only the index, and finds the end of a window of `$3`. The second lists the jobs up to the end
/// `$3`, `$4`.
macro_rules! statements {
    ($state:literal, $time:literal) => {
        [
            concat!("SELECT ", $time, ", seq", statements!(from $state, $time),
                " ORDER BY ", $time, ", seq LIMIT 1 OFFSET $3 - 1"),
            concat!(
                "SELECT id, seq, operation, topic, order_key, content_type, x'' AS headers, x'' AS payload, token, tries,
                   error, created_at, due_at, published_at, expires_at, dead_at",
                statements!(from $state, $time),
                " AND (", $time, ", seq) <= ($3, $4) AND content_type GLOB 'application/vnd.idem.job.*'
                  AND ($5 IS NULL OR topic = $5) ORDER BY ", $time, ", seq LIMIT $6"),
        ]
    };
    (from $state:literal, $time:literal) => {
        concat!(" FROM idempotency_key_outbox WHERE ", $state, " AND (", $time, ", seq) > ($1, $2)")
    };
}

const WAITING: [&str; 2] = statements!("published_at IS NULL AND dead_at IS NULL", "due_at");
const DEAD: [&str; 2] = statements!("dead_at IS NOT NULL", "dead_at");

/// Lists at most `$2` events with an error, among the oldest `$1` waiting messages.
const FAILING_EVENTS: &str = "
    SELECT id, seq, operation, topic, order_key, content_type, x'' AS headers, x'' AS payload, token, tries, error,
      created_at, due_at, published_at, expires_at, dead_at
    FROM idempotency_key_outbox
    WHERE seq IN (SELECT seq FROM idempotency_key_outbox WHERE published_at IS NULL AND dead_at IS NULL
                  ORDER BY created_at LIMIT $1)
      AND error IS NOT NULL AND content_type NOT GLOB 'application/vnd.idem.job.*'
    ORDER BY created_at LIMIT $2";

impl SqliteStore {
    pub(crate) async fn events_with_error(&self, limit: u32) -> Result<Vec<StoredMessage>, Failure> {
        let query = sqlx::query(FAILING_EVENTS).bind(JobFilter::WINDOW).bind(limit);
        query.fetch_all(&mut *self.database.read().await?).await?.iter().map(copy::message).collect()
    }

    pub(crate) async fn jobs(&self, filter: &JobFilter) -> Result<JobListing, Failure> {
        let [end, jobs] = if filter.is_dead { DEAD } else { WAITING };
        let after = stored(filter.after.0);
        let position = filter.after.1;
        let mut snapshot = self.database.snapshot().await?;
        let end = sqlx::query_as(end).bind(after).bind(position).bind(JobFilter::WINDOW);
        let end: Option<(i64, i64)> = end.fetch_optional(&mut *snapshot).await?;
        let (until, last) = end.unwrap_or((i64::MAX, i64::MAX));
        let jobs = sqlx::query(jobs).bind(after).bind(position).bind(until).bind(last);
        let rows = jobs.bind(&filter.topic).bind(filter.limit).fetch_all(&mut *snapshot).await?;

        let mut listing = JobListing::default();
        listing.messages = rows.iter().map(copy::message).collect::<Result<_, _>>()?;
        listing.next = if rows.len() >= filter.limit as usize {
            listing.messages.last().map(StoredMessage::place_in_list)
        } else {
            end.map(|(until, last)| (time(until), last, Uuid::max()))
        };
        Ok(listing)
    }

    pub(crate) async fn messages(&self, ids: &[Uuid]) -> Result<Vec<StoredMessage>, Failure> {
        let query =
            sqlx::query("SELECT * FROM idempotency_key_outbox WHERE id IN (SELECT value FROM json_each($1))");
        query
            .bind(list(ids))
            .fetch_all(&mut *self.database.read().await?)
            .await?
            .iter()
            .map(copy::message)
            .collect()
    }
}
