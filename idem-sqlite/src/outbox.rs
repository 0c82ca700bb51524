//! The outbox: messages that are committed together with the rows that they report.

mod claim;
mod jobs;
mod store;

use idem_core::{
    Error,
    outbox::{Message, MessageId},
};
use sqlx::{Row as _, Sqlite, Transaction, sqlite::SqliteRow};
use uuid::Uuid;

use crate::{
    SqliteStore,
    connection::{clock, error::Failure},
    records::messages::{ADD, insert},
};

/// Adds messages in transactions without a key. Get one from [`SqliteStore::outbox`].
///
/// A [`Relay`](idem_core::outbox::Relay) publishes each committed message at least once, always with the same id. In an
/// operation, use [`OperationTx::emit`](crate::OperationTx::emit).
#[derive(Clone, Debug)]
pub struct Outbox {
    store: SqliteStore,
}

impl SqliteStore {
    /// Returns the outbox. The calls of operators are in [`OutboxStore`](idem_core::outbox::OutboxStore).
    pub fn outbox(&self) -> Outbox {
        Outbox { store: self.clone() }
    }
}

impl Outbox {
    /// Adds a message in this transaction, and returns its id.
    ///
    /// # Errors
    /// `Unavailable` if the statement failed; roll the transaction back. `Invalid` for a message with a
    /// [stable id](Message::stable_id).
    ///
    /// # Cancel safety
    /// A dropped call may have added the message. Roll the transaction back.
    pub async fn add(&self, tx: &mut Transaction<'_, Sqlite>, message: Message) -> Result<MessageId, Error> {
        let (id, message) = message.for_outbox(self.store.keyring.as_ref())?;
        self.store.database.files.verify().map_err(|failure| failure.of(ADD))?;
        insert(tx, id, None, &message, clock::now()).await?;
        self.store.database.pools.reserve();
        self.store.database.job_commits.note_added(&message);
        Ok(id)
    }

    /// Adds messages in the order given, and returns their ids.
    ///
    /// # Errors
    /// As for [`add`](Self::add). Earlier messages stay in the transaction.
    ///
    /// # Cancel safety
    /// As for [`add`](Self::add).
    pub async fn add_all(
        &self,
        tx: &mut Transaction<'_, Sqlite>,
        messages: impl IntoIterator<Item = Message> + Send,
    ) -> Result<Vec<MessageId>, Error> {
        let mut ids = Vec::new();
        for message in Vec::from_iter(messages) {
            ids.push(self.add(tx, message).await?);
        }
        Ok(ids)
    }
}

/// SQLite takes a list as JSON.
fn list(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<serde_json::Value>().to_string()
}

fn id(row: &SqliteRow) -> Result<MessageId, Failure> {
    Uuid::try_parse(row.try_get("id")?).map(MessageId::from).map_err(|_| Failure::column("id"))
}
