//! Exports and imports the rows of all tables, for a copy between stores.

use futures_util::TryStreamExt as _;
use idem_core::{
    admin::copy::{Row, StoredMessage, Table},
    store::{OperationId, Record},
};
use sqlx::{Row as _, SqliteConnection, sqlite::SqliteRow};

use crate::{
    SqliteStore,
    connection::{
        Bound,
        clock::{stored, time},
        error::Failure,
    },
    records::{
        self, Records,
        row::{self, Stored, number, valid},
    },
};

const RECORDS: &str =
    "SELECT * FROM idempotency_key WHERE (scope, key) > ($1, $2) ORDER BY scope, key LIMIT $3";
const DECIDED: &str = "SELECT DISTINCT scope, key FROM idempotency_key_decision
  WHERE (scope, key) > ($1, $2) ORDER BY scope, key LIMIT $3";
const EVENTS: &str = "SELECT * FROM idempotency_key_inbox
  WHERE (consumer, event) > ($1, $2) ORDER BY consumer, event LIMIT $3";
/// Reads the unpublished messages by order key. The query has two parts, since SQLite would otherwise read a
/// long queue from its start for each page.
const QUEUES: &str = "
SELECT * FROM (SELECT * FROM idempotency_key_outbox WHERE published_at IS NULL AND order_key = $1 AND seq > $2
  ORDER BY seq LIMIT $3)
UNION ALL
SELECT * FROM (SELECT * FROM idempotency_key_outbox WHERE published_at IS NULL AND order_key > $1
  ORDER BY order_key, seq LIMIT $3)
LIMIT $3";
const MESSAGES: &str = "SELECT * FROM idempotency_key_outbox WHERE id > $1 ORDER BY id LIMIT $2";

const ADD_EVENT: &str = "INSERT INTO idempotency_key_inbox VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING";
/// The message gets a new `seq`, since the numbers of Postgres are not unique. The order stays, because the
/// messages of a queue are imported in their order.
const ADD_MESSAGE: &str = "
INSERT INTO idempotency_key_outbox (id, operation, topic, order_key, content_type, headers, payload, created_at,
  due_at, token, tries, published_at, expires_at, dead_at, error)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15) ON CONFLICT (id) DO NOTHING";

#[expect(clippy::wildcard_enum_match_arm, reason = "the enums are open")]
impl SqliteStore {
    pub(crate) async fn export(&self, table: Table, after: Option<&Row>) -> Result<Vec<Row>, Failure> {
        let (one, two) = after.map_or(("", ""), Row::key);
        let last = after.and_then(|row| if let Row::Message(it) = row { Some(it) } else { None });
        let query = match table {
            Table::Records => sqlx::query(RECORDS).bind(one).bind(two),
            Table::Decisions => sqlx::query(DECIDED).bind(one).bind(two),
            Table::Inbox => sqlx::query(EVENTS).bind(one).bind(two),
            Table::Queues => sqlx::query(QUEUES)
                .bind(last.and_then(|it| it.order_key.as_deref()).unwrap_or_default())
                .bind(last.map_or(0, |it| it.position)),
            Table::Outbox => sqlx::query(MESSAGES).bind(last.map_or_default(|it| it.id.to_string())),
            _ => return Err(Failure::invalid("this store has no such table")),
        };
        let mut snapshot = self.database.read().await?;
        let (mut page, mut bytes) = (Vec::new(), 0);
        for row in first(query.bind(number(Row::PAGE)), &mut snapshot).await? {
            let row = match table {
                Table::Records => {
                    let mut record = Stored::of(row::id(&row)?, &row)?.whole(&mut snapshot).await??;
                    self.queue.leases.apply(&mut record).await?;
                    Row::Record(Box::new(record))
                }
                Table::Decisions => {
                    let id = row::id(&row)?;
                    Row::Decisions(id.clone(), row::decisions(&id, &mut snapshot).await?)
                }
                Table::Inbox => Row::Event {
                    consumer: row.try_get("consumer")?,
                    event: row.try_get("event")?,
                    received_at: time(row.try_get("received_at")?),
                    expires_at: time(row.try_get("expires_at")?),
                },
                _ => Row::Message(Box::new(message(&row)?)),
            };
            bytes += row.size();
            page.push(row);
            if bytes >= Row::PAGE_BYTES {
                break;
            }
        }
        Ok(page)
    }

    pub(crate) async fn import(&self, rows: &[Row]) -> Result<(), Failure> {
        let mut write = self.database.write().await?;
        let ids = rows.iter().filter_map(|row| if let Row::Record(it) = row { Some(&it.id) } else { None });
        let mut held = Records::read(ids.collect(), &mut write).await?;
        for row in rows {
            match row {
                Row::Record(record) if held.get(&record.id)?.is_none() => {
                    held.put(Record::clone(record), &mut write).await?;
                }
                Row::Decisions(id, entries) if row::decisions(id, &mut write).await?.is_empty() => {
                    for entry in entries {
                        records::log(id, entry, &mut write).await?;
                    }
                }
                Row::Record(_) | Row::Decisions(..) => {}
                Row::Event { consumer, event, received_at, expires_at } => {
                    let add = sqlx::query(ADD_EVENT).bind(consumer).bind(event);
                    add.bind(stored(*received_at)).bind(stored(*expires_at)).execute(&mut *write).await?;
                }
                Row::Message(message) => {
                    add(message).execute(&mut *write).await?;
                }
                _ => return Err(Failure::invalid("this store has no such table")),
            }
        }
        held.commit(write, &self.database).await
    }
}

/// Reads rows until their content fills a page.
async fn first(query: Bound, tx: &mut SqliteConnection) -> sqlx::Result<Vec<SqliteRow>> {
    let (mut rows, mut read, mut bytes) = (query.fetch(tx), Vec::new(), 0);
    while bytes < Row::PAGE_BYTES
        && let Some(row) = rows.try_next().await?
    {
        let content =
            ["recovery_data", "request_data", "response_headers", "response_body", "headers", "payload"];
        let content = content.into_iter().filter_map(|column| row.try_get::<&[u8], _>(column).ok());
        bytes += content.map(<[u8]>::len).sum::<usize>();
        read.push(row);
    }
    Ok(read)
}

pub(crate) fn message(row: &SqliteRow) -> Result<StoredMessage, Failure> {
    let at = |column: &str| row.try_get::<Option<i64>, _>(column).map(|at| at.map(time));
    let operation = |bytes: &[u8]| valid("operation", bytes.try_into()).map(OperationId::from_bytes);
    let mut it = StoredMessage::default();
    it.id = valid("id", row.try_get::<&str, _>("id")?.parse())?;
    it.position = row.try_get("seq")?;
    it.operation = row.try_get::<Option<&[u8]>, _>("operation")?.map(operation).transpose()?;
    it.topic = row.try_get("topic")?;
    it.order_key = row.try_get("order_key")?;
    it.content_type = row.try_get("content_type")?;
    it.headers = row.try_get::<Vec<u8>, _>("headers")?.into();
    it.payload = row.try_get::<Vec<u8>, _>("payload")?.into();
    it.created_at = time(row.try_get("created_at")?);
    it.due_at = time(row.try_get("due_at")?);
    it.token = valid("token", row.try_get::<Option<&str>, _>("token")?.map(str::parse).transpose())?;
    it.tries = row.try_get("tries")?;
    it.published_at = at("published_at")?;
    it.expires_at = at("expires_at")?;
    it.dead_at = at("dead_at")?;
    it.error = row.try_get("error")?;
    Ok(it)
}

fn add(it: &StoredMessage) -> Bound {
    sqlx::query(ADD_MESSAGE)
        .bind(it.id.to_string())
        .bind(it.operation.map(|id| id.to_bytes().to_vec()))
        .bind(&it.topic)
        .bind(&it.order_key)
        .bind(&it.content_type)
        .bind(&it.headers[..])
        .bind(&it.payload[..])
        .bind(stored(it.created_at))
        .bind(stored(it.due_at))
        .bind(it.token.map(|token| token.to_string()))
        .bind(it.tries)
        .bind(it.published_at.map(stored))
        .bind(it.expires_at.map(stored))
        .bind(it.dead_at.map(stored))
        .bind(&it.error)
}

#[cfg(test)]
mod tests {
    use sqlx::{AssertSqlSafe, Connection as _};

    use super::*;

    #[tokio::test]
    async fn sealed_content_fills_a_page_like_plain_content() {
        let mut sqlite = SqliteConnection::connect("sqlite::memory:").await.unwrap();
        for column in ["response_body", "payload", "response_headers", "headers"] {
            let rows = format!("SELECT zeroblob($1) AS {column} FROM json_each('[1, 2, 3]')");
            let rows = sqlx::query(AssertSqlSafe(rows)).bind(number(Row::PAGE_BYTES / 2));
            assert_eq!(first(rows, &mut sqlite).await.unwrap().len(), 2, "{column}");
        }
    }
}
