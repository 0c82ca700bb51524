//! What a relay and an operator need from an outbox.

use std::{any::Any, fmt::Debug, future::pending, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use uuid::Uuid;

use super::{
    BatchRequest, MessageId, Outgoing, Watermarks,
    message::{FIELD, context},
};
use crate::{
    KeyId, StoredResponse,
    error::StoreError,
    store::OperationId,
    values::keyring::{Keyring, SealedValue, Unopened},
};

/// The outbox of a store. `docs/reference/contract.md` has its whole contract, which `outbox!` and `jobs!` of
/// `idem-conformance` check.
///
/// Adding messages is not part of the trait, since it needs the transaction of the store's driver.
///
/// Payload and headers have up to [1 MiB](super::MAX_MESSAGE) together, and more once encoded or sealed.
/// Topic, content type and order key have up to 255 bytes each. All are kept and compared byte for byte.
///
/// # Errors
/// Each call is atomic and committed before it returns. It fails with `Unavailable` if nothing was done, and
/// with `Unknown` if it may have happened.
///
/// # Cancel safety
/// A dropped call may still happen. Claimed messages are due again after their lease.
#[async_trait]
pub trait OutboxStore: Debug + Send + Sync + 'static {
    /// Claims due messages under the request's token, and counts one try for each. They are due again at the
    /// end of the lease, by the store's clock. The messages that have been due longest are chosen first.
    ///
    /// A message with an order key is claimed only after, or together with, all earlier unpublished ones of
    /// its key, and is listed after them. Returns `None` if nothing is due. An empty list asks for another
    /// call. One pass of a relay has one `cursor`.
    async fn claim_messages(
        &self,
        request: &BatchRequest,
        cursor: &mut Cursor,
    ) -> Result<Option<Vec<ClaimedMessage>>, StoreError>;

    /// Marks the messages that `token` still holds as published, and returns their number. A sweep deletes
    /// them after `keep`; zero deletes them now.
    async fn mark_published(&self, token: Uuid, ids: &[MessageId], keep: Duration)
    -> Result<u64, StoreError>;

    /// Records the failures of the messages that `token` still holds, releases them, and returns their ids.
    async fn mark_failed(&self, token: Uuid, failed: &[FailedMessage]) -> Result<Vec<MessageId>, StoreError>;

    /// Makes the messages that `token` still holds due now, takes back their try, and returns their number.
    async fn release_messages(&self, token: Uuid, ids: &[MessageId]) -> Result<u64, StoreError>;

    /// Returns when a message may have been added; by default never. A [listening](super::Relay::listening)
    /// relay drops this call at the end of each pause, and keeps one `cursor` for all of them.
    async fn wait_for_messages(&self, _cursor: &mut Cursor) {
        pending::<()>().await;
    }

    /// Returns when this process may have committed a [job](crate::Job::message); by default never. A relay
    /// that has jobs calls it again and again with one `cursor`, and then looks for them before its next
    /// poll.
    async fn wait_for_jobs(&self, _cursor: &mut Cursor) {
        pending::<()>().await;
    }

    /// Returns whether the key has a record in progress; by default `false`. A relay asks this after the last
    /// try of a job whose status is `NeedsRetry`. If that job is stopped and has not failed, its message is
    /// no dead letter.
    async fn is_in_progress(&self, _id: &KeyId) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Counts the waiting messages and the dead letters.
    async fn outbox_depth(&self) -> Result<Depth, StoreError>;

    /// Lists at most `limit` dead letters, the oldest first.
    async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError>;

    /// Makes stored messages due now, unless a relay holds them. They keep their ids, count their tries from
    /// 0 again, and no longer expire. Returns how many of them exist. A broker that still remembers an id
    /// drops the message as a duplicate.
    async fn emit_again(&self, ids: &[MessageId]) -> Result<u64, StoreError>;

    /// Like [`emit_again`](Self::emit_again), but only for dead letters. Returns their number.
    async fn retry_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError>;

    /// Deletes dead letters, so that the later messages of their order keys are published. Returns their
    /// number.
    async fn discard_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError>;

    /// Deletes unpublished messages, even if a relay holds them, and returns their number. An operator needs
    /// it to end a queued job. The default returns `Invalid`.
    async fn discard_messages(&self, _ids: &[MessageId]) -> Result<u64, StoreError> {
        Err(StoreError::unsupported("discard_messages"))
    }
}

/// A store's own state between two calls of a relay.
#[derive(Debug, Default)]
pub struct Cursor {
    state: Option<Box<dyn Any + Send>>,
    /// Where the relay's searches may begin. Unlike `state`, the watermarks outlast a pass.
    pub(super) watermarks: Watermarks,
}

impl Cursor {
    /// Returns the state. It starts as the default, and again if the last call asked for another type.
    pub fn state<T: Any + Default + Send>(&mut self) -> &mut T {
        self.state.take_if(|state| !state.is::<T>());
        let state = self.state.get_or_insert_with(|| Box::<T>::default());
        state.downcast_mut().unwrap_or_else(|| unreachable!("another type was removed"))
    }

    /// Returns where the relay's searches may begin. Not a stable interface.
    #[doc(hidden)]
    pub fn watermarks(&self) -> Watermarks {
        self.watermarks.clone()
    }
}

/// A message that a store has claimed for a relay.
#[derive(Debug)]
pub struct ClaimedMessage {
    pub(super) message: Outgoing,
    /// The previous claim of the message ended without a result.
    pub(super) was_abandoned: bool,
    /// The stored headers do not decode.
    pub(super) is_damaged: bool,
    pub(super) remaining_delay: Option<Duration>,
    /// Why the content must not be published: it cannot be decrypted, or a strict keyring refuses it as
    /// plain.
    pub(super) unopened: Option<Unopened>,
    /// The encrypted content, until [`open`](Self::open) takes it.
    sealed: Option<StoredResponse>,
}

impl ClaimedMessage {
    /// Adds the [encoded headers](super::Message::encode_headers) to a message, whose tries are those before
    /// this claim. `was_abandoned` says that the last claim ended without a result.
    pub fn new(message: Outgoing, headers: impl Into<Bytes>, was_abandoned: bool) -> Self {
        let decoded = StoredResponse::from_columns(200, headers, Bytes::new());
        let (is_damaged, mut plain) = (decoded.is_err(), decoded.ok());
        let sealed = plain.take_if(|content| content.envelope().is_some());
        let value = sealed.as_ref().and_then(StoredResponse::envelope).map(|it| SealedValue::of(FIELD, it));
        Self {
            message: with_headers(message, plain.as_ref()),
            was_abandoned,
            is_damaged,
            remaining_delay: None,
            unopened: value.map(Unopened::NoKey),
            sealed,
        }
    }

    /// Reports how far [the message's time](super::Message::not_before) lies ahead of the store's clock; zero
    /// if it has come, or if there is none. Without this report, the relay judges a delayed job by its own
    /// clock.
    #[must_use]
    pub fn remaining_delay(self, delay: Duration) -> Self {
        Self { remaining_delay: Some(delay), ..self }
    }

    #[cfg(all(test, feature = "encryption"))]
    pub(crate) fn is_readable(&self) -> bool {
        !self.is_damaged && self.unopened.is_none()
    }

    /// Opens sealed content, or notes why the message must not be published.
    pub(crate) fn open(mut self, keyring: &Keyring) -> Self {
        let Some(sealed) = self.sealed.take() else {
            return Self { unopened: keyring.allow_plain(FIELD).err(), ..self };
        };
        let (id, message) = (self.message.id(), &self.message);
        match sealed.open(
            keyring,
            FIELD,
            &context(&id, message.topic(), message.content_type(), message.order_key()),
        ) {
            Ok(content) => {
                let message = with_headers(self.message.with_payload(content.body().clone()), Some(&content));
                Self { message, unopened: None, ..self }
            }
            Err(unopened) => Self { unopened: Some(unopened), ..self },
        }
    }

    /// Returns the message.
    pub fn message(&self) -> &Outgoing {
        &self.message
    }
}

fn with_headers(message: Outgoing, content: Option<&StoredResponse>) -> Outgoing {
    let lines = content.into_iter().flat_map(StoredResponse::headers).cloned();
    lines.fold(message, |message, (name, value)| message.header(name, value))
}

/// What a store records about a message that was not published.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FailedMessage {
    /// The message.
    pub id: MessageId,
    /// The error: at most 1000 bytes, without NUL.
    pub error: String,
    /// The new number of its tries.
    pub tries: u32,
    /// The time until it is due again.
    pub retry_after: Duration,
    /// Whether it becomes a dead letter.
    pub is_dead: bool,
}

impl FailedMessage {
    /// Creates a failure that makes no dead letter, for the tests of a store.
    pub fn new(id: MessageId, error: impl Into<String>, tries: u32, retry_after: Duration) -> Self {
        Self { id, error: error.into(), tries, retry_after, is_dead: false }
    }
}

/// The number of messages in an outbox and their age, by the database's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Depth {
    /// Messages that are not published yet, including those that a relay is publishing. Counted up to
    /// 100 000. Postgres and SQLite count a [delayed job](crate::Job::message_at) only from its time on, also
    /// for its age.
    pub waiting: u64,
    /// Dead letters. Counted up to 100 000.
    pub dead: u64,
    /// The age of the oldest waiting message; zero if none waits.
    pub oldest: Duration,
}

/// A dead letter: a message that failed too often and that an operator has to look at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The id of the message.
    pub id: MessageId,
    /// The topic of the message.
    pub topic: String,
    /// The operation that emitted the message, if there was one.
    pub operation: Option<OperationId>,
    /// How often a relay tried to publish the message.
    pub tries: u32,
    /// The error of the last try.
    pub error: String,
    /// How long the message has been a dead letter.
    pub dead_for: Duration,
}
