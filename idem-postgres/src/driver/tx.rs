//! The outbox and the inbox in a transaction of another driver.

use std::{
    collections::BTreeSet,
    fmt,
    ops::{Deref, DerefMut},
};

use idem_core::{
    BoxError, Error,
    error::{Invalid, StoreError, StoreErrorKind},
    outbox::{Message, MessageCounter, MessageId, check_delivery},
};
use serde::{Deserialize, de::IgnoredAny};

use super::Transaction;
use crate::{
    PostgresStore,
    connection::{Failure, OtherDriverTx, Texts},
    inbox, outbox,
    sql::Statement,
};

/// A transaction of your driver, with the store's outbox and inbox. It dereferences to your [`Transaction`].
///
/// If you drop the future of one of its methods, or if a method's statement fails, the transaction can only
/// be rolled back.
#[must_use = "a dropped transaction is rolled back"]
pub struct Tx<T: Transaction> {
    pub(super) other_driver: OtherDriverTx<T>,
    pub(super) store: PostgresStore,
    /// `None` without an operation.
    pub(super) messages: Option<MessageCounter>,
    pub(super) has_job: bool,
}

#[derive(Deserialize)]
struct Marked {
    fresh: Vec<String>,
}

impl PostgresStore {
    /// Begins a transaction of another driver without an operation, such as a consumer's.
    ///
    /// The argument `begin` is the future that opens the transaction, and may take four times
    /// [`Settings::call_timeout`](crate::Settings::call_timeout). Let the future also take the connection
    /// from your pool, so that this limit covers the wait for it. Any isolation level is allowed.
    ///
    /// # Errors
    /// `Invalid` if the transaction is in another database than the store. `Unavailable` if it is on another
    /// server, if `begin` fails, or if the server does not respond.
    ///
    /// # Cancel safety
    /// A dropped call has done nothing.
    pub async fn transaction_with<T: Transaction, E: Into<BoxError>>(
        &self,
        begin: impl Future<Output = Result<T, E>> + Send,
    ) -> Result<Tx<T>, StoreError> {
        self.adopt(OtherDriverTx::await_begin(&self.connections, begin).await??).await
    }

    pub(super) async fn adopt<T: Transaction>(&self, transaction: T) -> Result<Tx<T>, StoreError> {
        let other_driver = Box::pin(OtherDriverTx::begin(&self.connections, transaction)).await?;
        Ok(Tx { other_driver, store: self.clone(), messages: None, has_job: false })
    }
}

impl<T: Transaction> Tx<T> {
    /// Adds a message to the outbox and returns its id. In an operation, the id is derived as by
    /// [`OperationTx::emit`](crate::OperationTx::emit). Otherwise it is random.
    ///
    /// # Errors
    /// As for [`Outbox::add`](crate::Outbox::add).
    pub async fn emit(&mut self, message: Message) -> Result<MessageId, Error> {
        let (id, message) = self.stored(message)?;
        self.insert(&[(id, message)]).await?;
        Ok(id)
    }

    /// Adds messages in the order given, in one statement.
    ///
    /// # Errors
    /// As for [`emit`](Self::emit).
    pub async fn emit_all(
        &mut self,
        messages: impl IntoIterator<Item = Message> + Send,
    ) -> Result<Vec<MessageId>, Error> {
        let messages: Vec<_> = messages.into_iter().map(|it| self.stored(it)).collect::<Result<_, _>>()?;
        self.insert(&messages).await?;
        Ok(messages.iter().map(|(id, _)| *id).collect())
    }

    fn stored(&mut self, message: Message) -> Result<(MessageId, Message), Invalid> {
        match &mut self.messages {
            Some(counter) => Ok(counter.for_outbox(message)),
            None => message.for_outbox(self.store.keyring.as_ref()),
        }
    }

    async fn insert(&mut self, messages: &[(MessageId, Message)]) -> Result<(), StoreError> {
        self.has_job |= messages.iter().any(|(_, message)| message.is_job());
        let operation = self.messages.as_ref().map(MessageCounter::operation);
        let values = outbox::added(Texts::default(), operation, messages);
        let added = self.other_driver.send_long::<IgnoredAny>(Statement::OutboxAdd, values).await;
        added.map(drop).map_err(|failure| failure.into_error(outbox::ADD))
    }

    /// Returns whether this is the first delivery of `event` to `consumer`, and marks the event if it is.
    ///
    /// # Errors
    /// As for [`Inbox::once`](crate::Inbox::once), whose rules apply.
    pub async fn once(&mut self, consumer: &str, event: &str) -> Result<bool, Error> {
        Ok(self.once_each(consumer, &[event]).await?.contains(&true))
    }

    /// [`once`](Self::once) for a batch, in one statement.
    ///
    /// # Errors
    /// As for [`Inbox::once_each`](crate::Inbox::once_each), whose rules apply.
    pub async fn once_each(&mut self, consumer: &str, events: &[&str]) -> Result<Vec<bool>, Error> {
        check_delivery(consumer, events)?;
        let sorted: BTreeSet<_> = events.iter().copied().collect();
        let values = self.store.inbox().marked(Texts::default(), consumer, &sorted);
        let marked =
            self.other_driver.send_long(Statement::InboxOnce, values).await.map_err(inbox::explained)?;
        let Marked { fresh } = marked.ok_or(StoreError::new(StoreErrorKind::Corrupt, inbox::MARK))?;
        // The caller acknowledges a duplicate, perhaps without a commit.
        if fresh.len() < sorted.len() {
            self.other_driver.confirm_seen(inbox::MARK).await?;
        }
        Ok(inbox::firsts(events, &fresh))
    }

    /// Commits, with the checks of [`PostgresStore::commit`].
    ///
    /// # Errors
    /// `Unknown` if the transaction may be committed: if it processes an event, do not acknowledge the event.
    /// After any other error this call has committed nothing. `Invalid` if other code has ended the
    /// transaction.
    ///
    /// # Cancel safety
    /// A dropped call may have committed.
    pub async fn commit(mut self) -> Result<(), StoreError> {
        self.other_driver.check_open().await?;
        self.commit_open(|failure| failure).await
    }

    /// Commits, and wakes the store's relays for a job.
    pub(super) async fn commit_open(self, reclassify: fn(Failure) -> Failure) -> Result<(), StoreError> {
        self.other_driver.commit(reclassify).await?;
        if self.has_job {
            self.store.connections.job_commits().wake();
        }
        Ok(())
    }
}

impl<T: Transaction> Deref for Tx<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.other_driver
    }
}

impl<T: Transaction> DerefMut for Tx<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.other_driver
    }
}

impl<T: Transaction> fmt::Debug for Tx<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tx").finish_non_exhaustive()
    }
}
