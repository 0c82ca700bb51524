//! The outbox: messages that are committed together with the rows that they report.

use std::{fmt, panic::AssertUnwindSafe, sync::Arc, time::SystemTime};

use idem_core::{
    Error,
    encryption::Keyring,
    error::StoreError,
    outbox::{Message, MessageId},
    store::OperationId,
};
use sqlx::{Postgres, Transaction, postgres::PgConnection};
use uuid::Uuid;

use crate::{
    connection::{Bind, Connections, column, micros},
    settings::Settings,
    sql::Statement,
};

pub(crate) const ADD: &str = "add the message";

/// Stores messages to other systems in a table beside the keys. Get one from
/// [`PostgresStore::outbox`](crate::PostgresStore::outbox).
///
/// A message is a row, and the transaction that changes your data also adds the message. So both are
/// committed, or neither. A relay publishes each message at least once, always with the same id. The
/// consumer's [`Inbox`](crate::Inbox) uses this id to ignore duplicates. Do not publish inside the
/// transaction, since the broker cannot roll back.
///
/// In a keyed operation, use [`OperationTx::emit`](crate::OperationTx::emit) or
/// [`StepTx::emit`](crate::StepTx::emit), which derive the ids from the operation. In a transaction without a
/// key, use [`add`](Self::add):
///
/// ```no_run
/// # mod idem { pub use {idem_core::*, idem_postgres::PostgresStore}; }
/// use idem::{PostgresStore, outbox::Message};
///
/// async fn rename(
///     store: &PostgresStore,
///     customer: i64,
///     name: &str,
/// ) -> Result<(), Box<dyn std::error::Error>> {
///     let mut tx = store.pool().begin().await?;
///     let sql = "UPDATE customer SET name = $2 WHERE id = $1";
///     sqlx::query(sql).bind(customer).bind(name).execute(&mut *tx).await?;
///     let message = Message::json("customer.renamed", name)?.ordered_by(customer.to_string())?;
///     store.outbox().add(&mut tx, message).await?;
///     Ok(store.commit(tx).await?)
/// }
/// ```
///
/// `add` takes a transaction and not a connection:
///
/// ```compile_fail,E0308
/// # mod idem { pub use {idem_core::*, idem_postgres::PostgresStore}; }
/// # async fn tell(store: &idem::PostgresStore, message: idem::outbox::Message) {
/// let mut connection = store.pool().acquire().await.unwrap();
/// store.outbox().add(&mut *connection, message).await;
/// # }
/// ```
#[derive(Clone)]
pub struct Outbox {
    settings: Arc<Settings>,
    /// Encrypts messages without an operation. The other messages get the keyring from their claim.
    keyring: Option<Keyring>,
    /// A panic leaves the connections usable, and the public type is unwind safe.
    connections: Arc<AssertUnwindSafe<Connections>>,
}

impl Outbox {
    pub(crate) fn of(settings: &Arc<Settings>, connections: &Connections, keyring: Option<Keyring>) -> Self {
        let connections = Arc::new(AssertUnwindSafe(connections.clone()));
        Self { settings: Arc::clone(settings), keyring, connections }
    }

    /// Adds a message in this transaction, and returns its id.
    ///
    /// # Errors
    /// `Unavailable` if the statement failed, or the transaction has ended. The transaction can no longer be
    /// committed, and nothing of it was done.
    ///
    /// # Cancel safety
    /// A dropped call may have added the message. Roll the transaction back.
    pub async fn add(
        &self,
        tx: &mut Transaction<'_, Postgres>,
        message: Message,
    ) -> Result<MessageId, Error> {
        let (id, message) = message.for_outbox(self.keyring.as_ref())?;
        self.connections.job_commits().note_added(&message);
        insert(&self.connections, tx, None, &[(id, message)]).await?;
        Ok(id)
    }

    /// Adds messages in the order given, in one statement, and returns their ids.
    ///
    /// # Errors
    /// As for [`add`](Self::add). After an error no message is added.
    ///
    /// # Cancel safety
    /// As for [`add`](Self::add).
    pub async fn add_all(
        &self,
        tx: &mut Transaction<'_, Postgres>,
        messages: impl IntoIterator<Item = Message> + Send,
    ) -> Result<Vec<MessageId>, Error> {
        let messages: Vec<_> =
            messages.into_iter().map(|it| it.for_outbox(self.keyring.as_ref())).collect::<Result<_, _>>()?;
        if let Some((_, job)) = messages.iter().find(|(_, message)| message.is_job()) {
            self.connections.job_commits().note_added(job);
        }
        insert(&self.connections, tx, None, &messages).await?;
        Ok(messages.iter().map(|(id, _)| *id).collect())
    }
}

/// Adds messages with these ids. A message whose id exists already is not changed.
pub(crate) async fn insert(
    connections: &Connections,
    connection: &mut PgConnection,
    operation: Option<OperationId>,
    messages: &[(MessageId, Message)],
) -> Result<(), StoreError> {
    if messages.is_empty() {
        return Ok(());
    }
    let added =
        connections.send_in(connection, Statement::OutboxAdd, |query| added(query, operation, messages));
    added.await.map_err(|failure| failure.into_error(ADD)).map(drop)
}

/// Binds the values of the statement that adds messages.
pub(crate) fn added<Q: Bind>(
    query: Q,
    operation: Option<OperationId>,
    messages: &[(MessageId, Message)],
) -> Q {
    query
        .bind(column(messages, |(id, _)| id.uuid()))
        .bind(operation.map(|it| Uuid::from_bytes(it.to_bytes())))
        .bind(column(messages, |(_, it)| it.topic()))
        .bind(column(messages, |(_, it)| it.order_key()))
        .bind(column(messages, |(_, it)| it.content_type()))
        .bind(column(messages, |(_, it)| it.encode_headers().to_vec()))
        .bind(column(messages, |(_, it)| &it.payload()[..]))
        .bind(column(messages, |(_, it)| since_1970(it.not_before())))
}

fn since_1970(time: Option<SystemTime>) -> i64 {
    micros(time.and_then(|it| it.duration_since(SystemTime::UNIX_EPOCH).ok()).unwrap_or_default())
}

/// Shows the name of the table.
impl fmt::Debug for Outbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outbox").field("table", &self.settings.beside("outbox")).finish_non_exhaustive()
    }
}
