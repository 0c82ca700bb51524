//! The rows of a store, in a form that every store shares.

use std::{fmt, time::SystemTime};

use bytes::Bytes;
use uuid::Uuid;

use crate::{
    KeyId,
    store::{OperationId, Record, State, state::decision::LoggedDecision},
};

/// A kind of rows, and their order. Texts and ids are compared byte by byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Table {
    /// [`Row::Record`], by scope and key.
    Records,
    /// [`Row::Decisions`], by scope and key.
    Decisions,
    /// [`Row::Event`], by consumer and event.
    Inbox,
    /// [`Row::Message`] for each unpublished message with an order key, by that key and in the order of
    /// publishing.
    Queues,
    /// [`Row::Message`] for every message, by id.
    Outbox,
    /// The logged actions of operators. No store is asked to export them as rows.
    Actions,
}

impl Table {
    /// Returns the name for people, in the plural, such as `records`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Records => "records",
            Self::Decisions => "keys with decisions",
            Self::Inbox => "inbox markers",
            Self::Queues => "ordered messages",
            Self::Outbox => "messages",
            Self::Actions => "logged actions",
        }
    }
}

/// One row of a [`Table`].
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Row {
    /// A record with its whole recovery point.
    Record(Box<Record>),
    /// All decisions about one key, the oldest first.
    Decisions(KeyId, Vec<LoggedDecision>),
    /// A marker of the inbox.
    Event {
        /// The consumer that has processed the event.
        consumer: String,
        /// The id of the event.
        event: String,
        /// The time of the first delivery.
        received_at: SystemTime,
        /// The end of the retention.
        expires_at: SystemTime,
    },
    /// A message of the outbox.
    Message(Box<StoredMessage>),
}

/// A message with its state. A store fills in the fields of the default.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredMessage {
    /// The id.
    pub id: Uuid,
    /// Orders the messages of an order key in their store. Another store may number them anew.
    pub position: i64,
    /// The operation that has emitted it.
    pub operation: Option<OperationId>,
    /// The topic.
    pub topic: String,
    /// The order key.
    pub order_key: Option<String>,
    /// The content type.
    pub content_type: String,
    /// The encoded headers.
    pub headers: Bytes,
    /// The payload.
    pub payload: Bytes,
    /// When the message was added. A delayed job must have [its time](crate::outbox::Message::not_before)
    /// here, or a copy of the job can run early.
    pub created_at: SystemTime,
    /// When a relay may claim it.
    pub due_at: SystemTime,
    /// The fencing token of the relay that has claimed it.
    pub token: Option<Uuid>,
    /// The tries so far.
    pub tries: i32,
    /// When it was published.
    pub published_at: Option<SystemTime>,
    /// When a published message may be deleted.
    pub expires_at: Option<SystemTime>,
    /// When it became a dead letter.
    pub dead_at: Option<SystemTime>,
    /// The error of the last try.
    pub error: Option<String>,
}

impl Default for StoredMessage {
    fn default() -> Self {
        Self {
            id: Uuid::nil(),
            position: 0,
            operation: None,
            topic: String::new(),
            order_key: None,
            content_type: String::new(),
            headers: Bytes::new(),
            payload: Bytes::new(),
            created_at: SystemTime::UNIX_EPOCH,
            due_at: SystemTime::UNIX_EPOCH,
            token: None,
            tries: 0,
            published_at: None,
            expires_at: None,
            dead_at: None,
            error: None,
        }
    }
}

impl Row {
    /// The most rows that a store exports at once.
    pub const PAGE: usize = 1000;
    /// The bytes of content after which a store ends a list of rows.
    pub const PAGE_BYTES: usize = 8 << 20;

    /// Returns the bytes of its response, journal, request or payload.
    pub fn size(&self) -> usize {
        match self {
            Self::Record(record) => {
                let response_size = match &record.state {
                    State::Completed { response, .. } => response.size(),
                    State::InProgress | State::Failed { .. } => 0,
                };
                response_size
                    + record.point.as_ref().map_or(0, |point| point.data().len())
                    + record.request.as_ref().map_or(0, |request| request.data().len())
            }
            Self::Message(message) => message.headers.len() + message.payload.len(),
            Self::Decisions(..) | Self::Event { .. } => 0,
        }
    }

    /// Returns the two texts by which a row is sorted, which are empty for a message.
    pub fn key(&self) -> (&str, &str) {
        match self {
            Self::Record(record) => (record.id.scope().as_str(), record.id.key().as_str()),
            Self::Decisions(id, _) => (id.scope().as_str(), id.key().as_str()),
            Self::Event { consumer, event, .. } => (consumer, event),
            Self::Message(_) => ("", ""),
        }
    }

    /// Returns the key by which the table sorts this row. Only the messages of one order key share a sort
    /// key.
    pub(super) fn sort_key(&self, table: Table) -> (&[u8], &[u8]) {
        match (self, table) {
            (Self::Message(it), Table::Queues) => {
                (it.order_key.as_deref().unwrap_or_default().as_bytes(), &[])
            }
            (Self::Message(it), _) => (it.id.as_bytes(), &[]),
            _ => (self.key().0.as_bytes(), self.key().1.as_bytes()),
        }
    }

    /// Returns whether the row is an operation in progress or an unpublished message. A dead letter counts,
    /// because an operator may retry it.
    pub(super) fn is_unfinished(&self) -> bool {
        match self {
            Self::Record(record) => matches!(record.state, State::InProgress),
            Self::Message(message) => message.published_at.is_none(),
            Self::Decisions(..) | Self::Event { .. } => false,
        }
    }

    /// Returns whether two rows with the same sort key stand for the same thing. Only messages can differ.
    pub(super) fn has_id_of(&self, other: &Self) -> bool {
        !matches!((self, other), (Self::Message(one), Self::Message(other)) if one.id != other.id)
    }

    /// Returns whether two rows are equal, apart from what each store may number or sort in its own way.
    pub(super) fn has_content_of(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Message(one), Self::Message(other)) => {
                StoredMessage { position: other.position, ..StoredMessage::clone(one) } == **other
            }
            // The order is ignored. One store lists decisions by their time and another in the order of
            // writing, and the two differ if a clock has gone back.
            (Self::Decisions(_, one), Self::Decisions(_, other)) => {
                one.len() == other.len() && one.iter().all(|it| other.contains(it))
            }
            _ => self == other,
        }
    }
}

/// Names the row, without its key and content.
impl fmt::Debug for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Record(record) => write!(f, "the record {}", record.id.name()),
            Self::Decisions(id, _) => write!(f, "the decisions about {}", id.name()),
            Self::Event { consumer, .. } => write!(f, "an inbox marker of the consumer {consumer:?}"),
            Self::Message(message) => write!(f, "the message {}", message.id),
        }
    }
}

impl fmt::Debug for StoredMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredMessage").field("id", &self.id).finish_non_exhaustive()
    }
}
