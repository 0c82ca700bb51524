//! The calls with which an operator measures the outbox, and lists, retries or discards dead letters.

use std::time::Duration;

use idem_core::{
    error::StoreError,
    outbox::{DeadLetter, Depth, MessageId},
    store::OperationId,
};
use uuid::Uuid;

use crate::{
    PostgresStore,
    connection::{Columns, Kind, counted},
    sql::Statement,
};

/// The depth counts up to this number.
const MAX_COUNTED: i64 = 100_000;

impl PostgresStore {
    /// Counts the waiting messages and the dead letters, and reads the age of the oldest waiting message.
    pub(crate) async fn read_depth(&self) -> Result<Depth, StoreError> {
        let call = self.call(Kind::OutboxDepth);
        let rows = call.fetch(Statement::OutboxDepth, |query| query.bind(MAX_COUNTED)).await?;
        let row = rows.first().map(|row| Columns::of(row, "outbox_depth"));
        row.map_or(Ok(Depth { waiting: 0, dead: 0, oldest: Duration::ZERO }), |row| {
            Ok(Depth {
                waiting: row.count("waiting")?,
                dead: row.count("dead")?,
                oldest: row.elapsed("oldest")?,
            })
        })
    }

    /// Lists at most `limit` dead letters, the oldest first.
    pub(super) async fn read_dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError> {
        let call = self.call(Kind::DeadLetters);
        let rows = call.fetch(Statement::DeadLetters, |query| query.bind(i64::from(limit))).await?;
        rows.iter()
            .map(|row| {
                let row = Columns::of(row, "dead_letters");
                let operation: Option<Uuid> = row.value("operation")?;
                Ok(DeadLetter {
                    id: row.value::<Uuid>("id")?.into(),
                    topic: row.value("topic")?,
                    operation: operation.map(|it| OperationId::from_bytes(it.into_bytes())),
                    tries: row.value::<i32>("tries")?.unsigned_abs(),
                    error: row.value("error")?,
                    dead_for: row.elapsed("dead_for")?,
                })
            })
            .collect()
    }

    /// Sends a statement about the messages `ids`, and returns the count in its column `messages`.
    pub(super) async fn change_messages(
        &self,
        statement: Statement,
        kind: Kind,
        ids: &[MessageId],
    ) -> Result<u64, StoreError> {
        let ids: Vec<Uuid> = ids.iter().map(|id| id.uuid()).collect();
        let rows = self.call(kind).fetch(statement, |query| query.bind(ids.clone())).await?;
        counted(&rows, kind, "messages")
    }
}
