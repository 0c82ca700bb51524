//! Exports and imports the rows of all tables, to copy one store into another.
//!
//! The beginning of a long journal is stored in pieces, called *parts*, in a table of their own.

use std::time::SystemTime;

use idem_core::{
    KeyId,
    admin::{
        Admin as _, LoggedDecision,
        copy::{Row, StoredMessage, Table},
    },
    error::{StoreError, StoreErrorKind},
    store::{OperationId, Record, RecoveryPoint, RepeatUntil, State, StoredRequest},
};
use uuid::Uuid;

use crate::{
    connection::{Bound, Columns, Kind, bigint, stamp},
    keys::parts::Split,
    sql::Statement,
    store::PostgresStore,
};

fn no_table(kind: Kind) -> StoreError {
    StoreError::new(StoreErrorKind::Invalid, kind.label()).because("this store has no such table")
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the enums are open")]
impl PostgresStore {
    pub(super) async fn export(&self, table: Table, after: Option<&Row>) -> Result<Vec<Row>, StoreError> {
        let (kind, (first_column, second_column)) = (Kind::ExportRows, after.map_or(("", ""), Row::key));
        let last = after.and_then(|row| if let Row::Message(it) = row { Some(it) } else { None });
        let (call, [limit, bytes]) =
            (self.call(kind), [Row::PAGE, Row::PAGE_BYTES].map(|it| bigint(it as u64)));
        let by_key = |query: Bound<'static>| query.bind(first_column).bind(second_column).bind(limit);
        let rows = match table {
            Table::Records => call.fetch(Statement::ExportRecords, |query| by_key(query).bind(bytes)).await?,
            Table::Decisions => call.fetch(Statement::ExportDecided, by_key).await?,
            Table::Inbox => call.fetch(Statement::ExportEvents, by_key).await?,
            Table::Queues => {
                let key = last.and_then(|it| it.order_key.as_deref()).unwrap_or_default();
                let (seq, id) = last.map_or_default(|it| (it.position, it.id));
                let bind = |query: Bound<'static>| query.bind(key).bind(seq).bind(id).bind(limit).bind(bytes);
                call.fetch(Statement::ExportQueues, bind).await?
            }
            Table::Outbox => {
                let next = last.map_or(Some(0), |it| it.id.as_u128().checked_add(1)).map(Uuid::from_u128);
                call.fetch(Statement::ExportMessages, |query| query.bind(next).bind(limit).bind(bytes))
                    .await?
            }
            _ => return Err(no_table(kind)),
        };
        let (mut page, mut bytes) = (Vec::new(), 0);
        for row in rows.iter().map(|row| Columns::of(row, kind.label())) {
            let row = match table {
                Table::Records => {
                    let Some(record) = self.whole_record(kind, row.record()?).await? else { continue };
                    Row::Record(Box::new(record))
                }
                Table::Decisions => Row::Decisions(row.id()?, self.decisions(&row.id()?).await?),
                Table::Inbox => Row::Event {
                    consumer: row.value("consumer")?,
                    event: row.value("event")?,
                    received_at: row.time("received_at")?,
                    expires_at: row.time("expires_at")?,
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

    pub(super) async fn import(&self, rows: &[Row]) -> Result<(), StoreError> {
        let (mut records, mut events, mut messages) = (Vec::new(), Vec::new(), Vec::new());
        let call = || self.call(Kind::ImportRows);
        for row in rows {
            match row {
                Row::Record(record) => {
                    records.push((&**record, record.point.as_ref().and_then(Split::if_long)));
                }
                Row::Decisions(id, entries) if self.decisions(id).await?.is_empty() => {
                    call()
                        .fetch(Statement::ImportDecisions, |query| with_decisions(query, id, entries))
                        .await?;
                }
                Row::Decisions(..) => {}
                Row::Event { consumer, event, received_at, expires_at } => {
                    events.push((consumer, event, *received_at, *expires_at));
                }
                Row::Message(message) => messages.push(&**message),
                _ => return Err(no_table(Kind::ImportRows)),
            }
        }
        if !records.is_empty() {
            call().fetch(Statement::ImportRecords, |query| with_records(query, &records)).await?;
        }
        if !events.is_empty() {
            call().fetch(Statement::ImportEvents, |query| with_events(query, &events)).await?;
        }
        if !messages.is_empty() {
            call().fetch(Statement::ImportMessages, |query| with_messages(query, &messages)).await?;
        }
        Ok(())
    }
}

pub(super) fn message(row: &Columns<'_>) -> Result<StoredMessage, StoreError> {
    let mut it = StoredMessage::default();
    it.id = row.value("id")?;
    it.position = row.value("seq")?;
    it.operation = row.value::<Option<Uuid>>("operation")?.map(|id| OperationId::from_bytes(id.into_bytes()));
    it.topic = row.value("topic")?;
    it.order_key = row.value("order_key")?;
    it.content_type = row.value("content_type")?;
    it.headers = row.value::<Vec<u8>>("headers")?.into();
    it.payload = row.value::<Vec<u8>>("payload")?.into();
    it.created_at = row.time("created_at")?;
    it.due_at = row.time("due_at")?;
    it.token = row.value("token")?;
    it.tries = row.value("tries")?;
    it.published_at = row.optional_time("published_at")?;
    it.expires_at = row.optional_time("expires_at")?;
    it.dead_at = row.optional_time("dead_at")?;
    it.error = row.value("error")?;
    Ok(it)
}

/// Binds one array for each expression, with its value for each row.
macro_rules! arrays {
    ($query:ident, $row:pat in $rows:ident: $($value:expr),+ $(,)?) => {
        $query$(.bind($rows.iter().map(|$row| $value).collect::<Vec<_>>()))+
    };
}
pub(super) use arrays;

pub(super) fn uuid(operation: OperationId) -> Uuid {
    Uuid::from_bytes(operation.to_bytes())
}

fn with_records<'q>(query: Bound<'q>, rows: &[(&Record, Option<Split>)]) -> Bound<'q> {
    let query = arrays!(query, (it, _) in rows:
        it.id.scope().as_str(), it.id.key().as_str(), it.id.name(), uuid(it.operation),
        Uuid::from_bytes(it.attempt.to_bytes()), bigint(it.token), it.fingerprint.to_bytes(), it.state.name(),
        bigint(it.version), bigint(it.checkpoint), stamp(it.claimed_at), stamp(it.lease_until),
        if let RepeatUntil::At(end) = it.repeat_until { Some(stamp(end)) } else { None },
        it.repeat_until == RepeatUntil::Always,
        stamp(it.created_at), it.state.ended_at().map(stamp), stamp(it.expires_at),
        it.point.as_ref().map(RecoveryPoint::name),
    );
    let query = arrays!(query, (it, split) in rows:
        split.as_ref().map(|split| &*split.head).or(it.point.as_ref().map(|point| &**point.data())),
    );
    let query = arrays!(query, (_, split) in rows: split.as_ref().map(|split| &*split.part));
    let responses = rows.iter().map(|(it, _)| match &it.state {
        State::Completed { response, .. } => Some(response),
        State::InProgress | State::Failed { .. } => None,
    });
    let responses: Vec<_> = responses.collect();
    let query = arrays!(query, (it, _) in rows:
        it.request.as_ref().map(StoredRequest::route), it.request.as_ref().map(|request| &**request.data()),
    );
    arrays!(query, it in responses:
        it.map(|it| it.status().cast_signed()), it.map(|it| it.encode_headers().to_vec()), it.map(|it| &**it.body()),
    )
}

fn with_decisions<'q>(query: Bound<'q>, id: &KeyId, entries: &[LoggedDecision]) -> Bound<'q> {
    let query = query.bind(id.scope().as_str()).bind(id.key().as_str());
    arrays!(query, it in entries: uuid(it.operation), it.decision, it.decided.by(), it.decided.reason(), stamp(it.at))
}

fn with_events<'q>(query: Bound<'q>, events: &[(&String, &String, SystemTime, SystemTime)]) -> Bound<'q> {
    arrays!(query, it in events: it.0.as_str(), it.1.as_str(), stamp(it.2), stamp(it.3))
}

fn with_messages<'q>(query: Bound<'q>, messages: &[&StoredMessage]) -> Bound<'q> {
    arrays!(query, it in messages:
        it.id, it.position, it.operation.map(uuid), it.topic.as_str(), it.order_key.as_deref(),
        it.content_type.as_str(), &*it.headers, &*it.payload, it.token, it.tries, it.error.as_deref(),
        stamp(it.created_at), stamp(it.due_at), it.published_at.map(stamp), it.expires_at.map(stamp),
        it.dead_at.map(stamp),
    )
}
