//! The interface to a broker.

mod memory;

use std::fmt::{self, Debug};

use async_trait::async_trait;
use bytes::Bytes;

use super::MessageId;
use crate::BoxError;

pub use memory::MemoryPublisher;

/// Sends messages to a broker.
#[async_trait]
pub trait Publisher: Debug + Send + Sync + 'static {
    /// Publishes one message. Return `Ok` only after the broker has acknowledged that it stores the message.
    /// After an error the relay publishes the message again with the same id, even if the broker has it
    /// already.
    ///
    /// # Errors
    /// [`Invalid`](crate::error::Invalid) if the broker can never take this message: it becomes a dead letter
    /// at once. Any other error if the broker did not acknowledge the message. The text may be logged, so it
    /// must not contain the payload.
    ///
    /// # Cancel safety
    /// A dropped call may have published the message.
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError>;
}

/// A message for a broker. Debug shows neither its payload nor the values of its headers.
#[derive(Clone, PartialEq, Eq)]
pub struct Outgoing {
    id: MessageId,
    topic: String,
    content_type: String,
    headers: Vec<(String, Bytes)>,
    payload: Bytes,
    order_key: Option<String>,
    tries: u32,
}

impl Outgoing {
    /// Creates a message without headers and without an order key, which was not tried before.
    pub fn new(
        id: MessageId,
        topic: impl Into<String>,
        content_type: impl Into<String>,
        payload: impl Into<Bytes>,
    ) -> Self {
        Self {
            id,
            topic: topic.into(),
            content_type: content_type.into(),
            headers: Vec::new(),
            payload: payload.into(),
            order_key: None,
            tries: 0,
        }
    }

    /// Adds a header after the existing ones. Several headers may have the same name.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// Sets the order key. The message is published after earlier messages with the same key.
    #[must_use]
    pub fn ordered_by(mut self, order_key: impl Into<String>) -> Self {
        self.order_key = Some(order_key.into());
        self
    }

    pub(super) fn with_payload(self, payload: Bytes) -> Self {
        Self { payload, ..self }
    }

    /// Sets how often publishing was tried before.
    #[must_use]
    pub fn tried(mut self, tries: u32) -> Self {
        self.tries = tries;
        self
    }

    /// The id, which is the same for every try.
    pub fn id(&self) -> MessageId {
        self.id
    }

    /// The topic, such as `order.charged`.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// The media type of the payload.
    pub fn content_type(&self) -> &str {
        &self.content_type
    }

    /// The headers, in order.
    pub fn headers(&self) -> &[(String, Bytes)] {
        &self.headers
    }

    /// The payload.
    pub fn payload(&self) -> &Bytes {
        &self.payload
    }

    /// The order key, if the message has one.
    pub fn order_key(&self) -> Option<&str> {
        self.order_key.as_deref()
    }

    /// How often publishing was tried before; 0 for the first try.
    pub fn tries(&self) -> u32 {
        self.tries
    }
}

impl Debug for Outgoing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outgoing")
            .field("id", &self.id)
            .field("topic", &self.topic)
            .field("bytes", &self.payload.len())
            .field("tries", &self.tries)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_message_in_a_log_does_not_show_its_content() {
        let message = Outgoing::new(MessageId::from(Uuid::nil()), "order.charged", "text/plain", "secret-1")
            .header("x", "secret-2")
            .ordered_by("secret-3");
        let shown = format!("{message:?}");
        assert!(shown.contains("order.charged") && !shown.contains("secret"), "{shown}");
        assert_eq!(message.id().to_string(), "00000000-0000-0000-0000-000000000000");
    }
}
