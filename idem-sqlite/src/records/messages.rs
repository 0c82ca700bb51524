//! Adds a message to the outbox, in a transaction of the store or of the application.

use idem_core::{
    error::StoreError,
    outbox::{Message, MessageId},
    store::OperationId,
};
use sqlx::SqliteConnection;

use crate::connection::{clock, error::Failure};

pub(crate) const ADD: &str = "add the message";

/// Adds a message, unless its id exists already. A delayed job has its due time in `created_at` too, which no
/// other statement changes. So the job's age counts from that time, and a relay can tell that it has claimed
/// the job too early.
pub(crate) async fn insert(
    tx: &mut SqliteConnection,
    id: MessageId,
    operation: Option<OperationId>,
    message: &Message,
    now: i64,
) -> Result<(), StoreError> {
    const INSERT: &str = "
INSERT INTO idempotency_key_outbox (id, operation, topic, order_key, content_type, headers, payload, created_at, due_at)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $8) ON CONFLICT (id) DO NOTHING";
    let query = sqlx::query(INSERT)
        .bind(id.to_string())
        .bind(operation.map(|it| it.to_bytes().to_vec()))
        .bind(message.topic())
        .bind(message.order_key())
        .bind(message.content_type())
        .bind(&message.encode_headers()[..])
        .bind(&message.payload()[..])
        .bind(message.not_before().map_or(now, |time| clock::stored(time).max(now)));
    query.execute(tx).await.map(drop).map_err(|error| Failure::of_application(error).of(ADD))
}
