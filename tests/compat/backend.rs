//! What this shop needs from a store beyond the kit.

use std::time::Duration;

use async_trait::async_trait;
use idem::{
    Error, Operation, PostgresStore, SqliteStore, StoredResponse,
    encryption::Keyring,
    engine::{Completed, data_layer::DoneRow},
    outbox::Message,
};
use idem_test_kit::{OperationTx as _, TestStore};

type Connection<S> = <<S as TestStore>::Database as sqlx::Database>::Connection;

#[async_trait]
pub(crate) trait Backend: TestStore {
    /// However slow a test is, `order-running` is still running.
    const KEEP_RUNNING: &str;
    const MAKE_MESSAGES_DUE: &str;
    /// However slow a test is, no queued job is due before [`Self::MAKE_MESSAGES_DUE`].
    const POSTPONE_JOBS: &str;
    /// Lets 15 days pass for the messages, which is more than any delay.
    const END_DELAYS: &str;
    /// A line for each record: key, status, answer, and its messages with their content types.
    const ENDS: &str;

    /// Lets time pass for the records alone.
    async fn age_records(&self, by: Duration);

    /// Ends with a write set, which adds the key to the table `bookings`.
    async fn book(&self, op: Operation, with: Message, answer: StoredResponse) -> Result<Completed, Error>;

    /// Returns the number of rows that it has inserted into the table `done`.
    async fn insert_done(connection: &mut Connection<Self>, row: DoneRow) -> Result<u64, sqlx::Error>;

    async fn read_done(&self, id: &str) -> Result<Option<String>, sqlx::Error>;

    async fn end(
        &self,
        op: Operation,
        with: [Message; 2],
        answer: StoredResponse,
    ) -> Result<Completed, Error> {
        let mut tx = self.begin(op).await?;
        for message in with {
            tx.emit(message).await?;
        }
        tx.complete(answer).await
    }

    /// Marks an event in the inbox, and adds the message if there is one. Returns whether the event was new.
    async fn consume(&self, event: &str, message: Option<Message>) -> bool {
        let mut tx = self.pool().begin().await.unwrap();
        let is_new = self.once(&mut tx, "shipping", event).await;
        self.add_all(&mut tx, Vec::from_iter(message)).await;
        tx.commit().await.unwrap();
        is_new
    }

    fn with_key(&self) -> Self {
        self.clone().encrypted(Keyring::new(&[7; 32]).unwrap())
    }
}

const BOOK: &str = "INSERT INTO bookings VALUES ($1)";
const INSERT_DONE: &str = "INSERT INTO done VALUES ($1, $2)";
const READ_DONE: &str = "SELECT result FROM done WHERE id = $1";

#[async_trait]
impl Backend for PostgresStore {
    const KEEP_RUNNING: &str =
        "UPDATE idempotency_key SET lease_until = now() + '1 hour' WHERE key = 'order-running'";
    const MAKE_MESSAGES_DUE: &str = "UPDATE idempotency_key_outbox SET due_at = due_at - interval '1 hour'";
    const POSTPONE_JOBS: &str =
        "UPDATE idempotency_key_outbox SET due_at = now() + '30 minutes' WHERE topic LIKE 'idem.job.%'";
    const END_DELAYS: &str = "UPDATE idempotency_key_outbox
        SET due_at = due_at - interval '15 days', created_at = created_at - interval '15 days'";
    const ENDS: &str = "SELECT concat_ws(' ', key, status, encode(response_body, 'escape'), (
        SELECT string_agg(content_type || ' ' || encode(payload, 'escape'), ' ' ORDER BY seq)
        FROM idempotency_key_outbox WHERE order_key = key)) FROM idempotency_key";

    async fn age_records(&self, by: Duration) {
        idem_test_support::elapse(self.pool(), "idempotency_key", by).await;
    }

    async fn book(&self, op: Operation, with: Message, answer: StoredResponse) -> Result<Completed, Error> {
        let insert = sqlx::query(BOOK).bind(op.id().key().as_str().to_owned());
        self.write_set(op).execute_one(insert).emit(with).complete(answer).await
    }

    async fn insert_done(connection: &mut Connection<Self>, row: DoneRow) -> Result<u64, sqlx::Error> {
        Ok(sqlx::query(INSERT_DONE).bind(row.id).bind(row.result).execute(connection).await?.rows_affected())
    }

    async fn read_done(&self, id: &str) -> Result<Option<String>, sqlx::Error> {
        sqlx::query_scalar(READ_DONE).bind(id).fetch_optional(self.pool()).await
    }
}

#[async_trait]
impl Backend for SqliteStore {
    const KEEP_RUNNING: &str =
        "UPDATE idempotency_key SET lease_until = (unixepoch() + 3600) * 1000000 WHERE key = 'order-running'";
    const MAKE_MESSAGES_DUE: &str = "UPDATE idempotency_key_outbox SET due_at = due_at - 3600000000";
    const POSTPONE_JOBS: &str = "UPDATE idempotency_key_outbox SET due_at = (unixepoch() + 1800) * 1000000 WHERE topic LIKE 'idem.job.%'";
    const END_DELAYS: &str = "UPDATE idempotency_key_outbox
        SET due_at = due_at - 15 * 86400000000, created_at = created_at - 15 * 86400000000";
    const ENDS: &str = "SELECT concat_ws(' ', key, status, hex(response_body), (
        SELECT string_agg(content_type || ' ' || hex(payload), ' ' ORDER BY seq)
        FROM idempotency_key_outbox WHERE order_key = key)) FROM idempotency_key";

    async fn age_records(&self, by: Duration) {
        // As on Postgres, messages and markers stay where they are.
        let moved = "UPDATE idempotency_key SET claimed_at = claimed_at - $1, lease_until = lease_until - $1,
            repeat_until = iif(repeat_until = -1, -1, repeat_until - $1), created_at = created_at - $1,
            ended_at = ended_at - $1, expires_at = expires_at - $1";
        sqlx::query(moved).bind(i64::try_from(by.as_micros()).unwrap()).execute(self.pool()).await.unwrap();
    }

    async fn book(&self, op: Operation, with: Message, answer: StoredResponse) -> Result<Completed, Error> {
        let insert = sqlx::query(BOOK).bind(op.id().key().as_str().to_owned());
        self.write_set(op).execute_one(insert).emit(with).complete(answer).await
    }

    async fn insert_done(connection: &mut Connection<Self>, row: DoneRow) -> Result<u64, sqlx::Error> {
        Ok(sqlx::query(INSERT_DONE).bind(row.id).bind(row.result).execute(connection).await?.rows_affected())
    }

    async fn read_done(&self, id: &str) -> Result<Option<String>, sqlx::Error> {
        sqlx::query_scalar(READ_DONE).bind(id).fetch_optional(self.pool()).await
    }
}
