//! Messages to other systems.

use std::{collections::BTreeMap, fmt, slice, time::SystemTime};

use bytes::Bytes;
use serde::Serialize;
use uuid::Uuid;

use crate::{
    Fingerprint, KeyId, StoredResponse,
    error::Invalid,
    store::{Claim, OperationId},
    trace_context::TraceContext,
    values::{digest, keyring::Keyring},
};

/// The largest size of a message in bytes: its payload, header names and header values together.
pub const MAX_MESSAGE: usize = 1 << 20;

/// The field name under which the content of a message is sealed.
pub(crate) const FIELD: &str = "message";

/// The maximum length of a topic, a content type, a header name and an order key.
const MAX_NAME_BYTES: usize = 255;

/// A message to other systems: a topic, headers, and a payload that is published byte for byte.
///
/// Give it to `tx.emit`, so that it is committed together with your rows. The relay publishes it after the
/// commit. For a message that queues a job, use [`JobName::message`](crate::JobName::message).
///
/// ```
/// # mod idem { pub use idem_core::*; }
/// use idem::outbox::Message;
///
/// let message = Message::json("order.charged", &serde_json::json!({ "order": 42 }))?
///     .header("tenant", "7")?
///     .ordered_by("order 42")?;
/// assert_eq!(message.payload(), br#"{"order":42}"#.as_slice());
/// assert_eq!(Message::new("", "text/plain", "").unwrap_err().field(), "topic");
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
#[must_use = "a message does nothing until a transaction emits it: `tx.emit(message).await?`"]
pub struct Message {
    pub(crate) topic: String,
    pub(crate) content_type: String,
    pub(crate) order_key: Option<String>,
    pub(super) not_before: Option<SystemTime>,
    /// The header lines and the payload. The status is not used.
    content: StoredResponse,
    has_stable_id: bool,
    /// The trace context was taken already, so encoding the headers adds none.
    is_trace_fixed: bool,
}

impl Message {
    /// Creates a message with this payload.
    ///
    /// # Errors
    /// [`Invalid`] unless topic and content type are 1 to 255 bytes without control characters, the topic has
    /// no spaces, and the payload is at most [`MAX_MESSAGE`] bytes.
    pub fn new(
        topic: impl Into<String>,
        content_type: impl Into<String>,
        payload: impl Into<Bytes>,
    ) -> Result<Self, Invalid> {
        let topic = check_name("topic", topic.into())?;
        if topic.contains(char::is_whitespace) {
            return Err(Invalid::new("topic", "a name without spaces").seen(topic.len()));
        }
        let content_type = check_name("content type", content_type.into())?;
        let content = check_size(StoredResponse::new(200, payload)?)?;
        Ok(Self {
            topic,
            content_type,
            order_key: None,
            not_before: None,
            content,
            has_stable_id: false,
            is_trace_fixed: false,
        })
    }

    /// Creates a message with `value` as its JSON payload. The value is serialised here, once.
    ///
    /// ```
    /// # mod idem { pub use idem_core::*; }
    /// use idem::outbox::Message;
    ///
    /// let message = Message::json("payment.paid", &serde_json::json!({ "id": "ch_1" }))?;
    /// assert_eq!(message.topic(), "payment.paid");
    /// # Ok::<_, idem::BoxError>(())
    /// ```
    ///
    /// # Errors
    /// As for [`new`](Self::new). Also if the value cannot be serialised.
    pub fn json<T: Serialize + ?Sized>(topic: impl Into<String>, value: &T) -> Result<Self, Invalid> {
        let payload = serde_json::to_vec(value)
            .map_err(|_| Invalid::new("payload", "a value that can be serialised to JSON"))?;
        Self::new(topic, "application/json", payload)
    }

    /// Adds a header line. Lines keep their order, and names are changed to lower case.
    ///
    /// # Errors
    /// [`Invalid`] unless the name is 1 to 255 bytes without control characters and the message stays within
    /// [`MAX_MESSAGE`].
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Result<Self, Invalid> {
        self.content = check_size(self.content.header(check_name("header name", name.into())?, value))?;
        Ok(self)
    }

    /// Publishes this message after all earlier messages with the same order key, for example the id of a
    /// customer or an order.
    ///
    /// ```
    /// # mod idem { pub use idem_core::*; }
    /// use idem::outbox::Message;
    ///
    /// // If these are emitted in this order, they are published in this order.
    /// let pending = Message::json("payment.pending", "ch_1")?.ordered_by("ch_1")?;
    /// let paid = Message::json("payment.paid", "ch_1")?.ordered_by("ch_1")?;
    /// # Ok::<_, idem::BoxError>(())
    /// ```
    ///
    /// *Earlier* means that the message was added earlier. Messages of two transactions that run at the same
    /// time have no order, unless both transactions lock the same row first.
    ///
    /// # Errors
    /// [`Invalid`] unless it is 1 to 255 bytes without control characters, and for a
    /// [delayed job](crate::JobName::message_at).
    #[doc(alias = "order key")]
    pub fn ordered_by(mut self, key: impl Into<String>) -> Result<Self, Invalid> {
        if self.not_before.is_some() {
            let allowed = "left out for a delayed job, which would hold up all later messages of that key";
            return Err(Invalid::new("order key", allowed));
        }
        self.order_key = Some(check_name("order key", key.into())?);
        Ok(self)
    }

    /// Derives the id from scope, key and fingerprint, like a provider key, and not from the operation.
    ///
    /// The id then survives a lost record, as after a failover or a restore, so an inbox recognises the
    /// second message. Use it only if clients never use a key again: the same request with the same key after
    /// its retention gets the same id, and its message is dropped as a duplicate.
    ///
    /// Emit such a message only in the transaction of an operation. Any other transaction has no key to
    /// derive the id from, and returns an error.
    pub fn stable_id(mut self) -> Self {
        self.has_stable_id = true;
        self
    }

    /// Returns a new id for this message in a transaction without an operation. For stores.
    ///
    /// # Errors
    /// [`Invalid`] if the message asks for a [stable id](Self::stable_id).
    pub fn random_id(&self) -> Result<MessageId, Invalid> {
        if self.has_stable_id {
            return Err(Invalid::new("a message with a stable id", "emitted by an operation"));
        }
        Ok(MessageId(Uuid::new_v4()))
    }

    /// Returns a [new id](Self::random_id), and the message as it is stored: sealed, if the store has a
    /// keyring that seals. For stores, in the task that emits.
    ///
    /// # Errors
    /// As for [`random_id`](Self::random_id).
    pub fn for_outbox(self, keyring: Option<&Keyring>) -> Result<(MessageId, Self), Invalid> {
        self.random_id().map(|id| (id, self.into_stored(id, keyring)))
    }

    /// Returns the message as it is stored: sealed with its trace context if the keyring seals, and otherwise
    /// unchanged.
    fn into_stored(self, id: MessageId, keyring: Option<&Keyring>) -> Self {
        let Some(keyring) = keyring.filter(|keyring| keyring.seals()) else { return self };
        let plain = self.in_current_trace();
        let context = context(&id, &plain.topic, &plain.content_type, plain.order_key());
        Self { content: plain.content.seal(keyring, &context), ..plain }
    }

    /// Returns the headers as [`ClaimedMessage::new`](super::ClaimedMessage::new) reads them. For stores.
    ///
    /// If trace context is turned on, this adds the context of the current span. So call it in the task that
    /// emits.
    pub fn encode_headers(&self) -> Bytes {
        self.content_with_trace().as_ref().unwrap_or(&self.content).encode_headers()
    }

    /// Takes the trace context now, for a store that encodes the message in another task. Not a stable
    /// interface.
    #[doc(hidden)]
    pub fn in_current_trace(self) -> Self {
        Self { content: self.content_with_trace().unwrap_or(self.content), is_trace_fixed: true, ..self }
    }

    /// Returns the content with the headers of the current trace context, or `None` if nothing is added. A
    /// message keeps a trace context that it already has, and gets none if the headers would make it too
    /// large.
    fn content_with_trace(&self) -> Option<StoredResponse> {
        let context = TraceContext::current()?;
        if self.is_trace_fixed
            || self.headers().any(|(name, _)| name == "traceparent" || name == "tracestate")
        {
            return None;
        }
        let add = |content: StoredResponse, (name, value): (_, &str)| content.header(name, value.to_owned());
        check_size(context.headers().fold(self.content.clone(), add)).ok()
    }

    /// The topic under which the message is published.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// The media type of the payload.
    pub fn content_type(&self) -> &str {
        &self.content_type
    }

    /// The order key, if the message has one.
    pub fn order_key(&self) -> Option<&str> {
        self.order_key.as_deref()
    }

    /// The time of a [delayed job](crate::JobName::message_at), in whole microseconds and not before 1970.
    ///
    /// A store keeps the message back until then, counts its age from then, and reports [the rest of the
    /// delay](super::ClaimedMessage::new) with each claim.
    pub fn not_before(&self) -> Option<SystemTime> {
        self.not_before
    }

    /// The header lines, in order.
    pub fn headers(&self) -> slice::Iter<'_, (String, Bytes)> {
        self.content.headers().iter()
    }

    /// The payload.
    pub fn payload(&self) -> &Bytes {
        self.content.body()
    }
}

/// Returns the associated data that the sealed content of a message is bound to. An empty text can stand for
/// a missing order key, because no order key is empty.
pub(super) fn context<'a>(
    id: &'a MessageId,
    topic: &'a str,
    content_type: &'a str,
    order_key: Option<&'a str>,
) -> [&'a [u8]; 5] {
    [
        FIELD.as_bytes(),
        id.0.as_bytes(),
        topic.as_bytes(),
        content_type.as_bytes(),
        order_key.unwrap_or_default().as_bytes(),
    ]
}

fn check_name(field: &'static str, name: String) -> Result<String, Invalid> {
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control) {
        return Ok(name);
    }
    Err(Invalid::new(field, "1 to 255 bytes without control characters").seen(name.len()))
}

fn check_size(content: StoredResponse) -> Result<StoredResponse, Invalid> {
    if content.size() <= MAX_MESSAGE {
        return Ok(content);
    }
    Err(Invalid::new("message", "at most 1048576 bytes, headers included").seen(content.size()))
}

/// Shows the topic and the size, not the content.
impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Message")
            .field("topic", &self.topic)
            .field("bytes", &self.content.size())
            .finish_non_exhaustive()
    }
}

/// The id of a message. It stays the same each time the message is published, so a consumer's inbox can
/// recognise the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct MessageId(Uuid);

impl MessageId {
    /// The id of message number `ordinal` (from 0) of a topic. The transaction that ends an operation has an
    /// empty `step`.
    ///
    /// The id is derived and not random, so a repeated transaction gives its messages the same ids.
    pub(crate) fn of(operation: OperationId, step: &str, topic: &str, ordinal: u64) -> Self {
        let parts = [&operation.to_bytes()[..], step.as_bytes(), topic.as_bytes(), &ordinal.to_be_bytes()];
        Self::derived(b"idem message id 1", &parts)
    }

    fn derived(prefix: &[u8], parts: &[&[u8]]) -> Self {
        let bytes = digest::of_parts(prefix, parts);
        Self(uuid::Builder::from_custom_bytes(bytes).into_uuid())
    }

    /// The id as the outbox table stores it.
    pub const fn uuid(self) -> Uuid {
        self.0
    }
}

impl From<Uuid> for MessageId {
    fn from(id: Uuid) -> Self {
        Self(id)
    }
}

/// Prints a UUID of 36 characters.
impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// Gives the messages of one transaction of an operation their ids. For stores.
#[derive(Debug)]
pub struct MessageCounter {
    operation: OperationId,
    id: KeyId,
    fingerprint: Fingerprint,
    step: String,
    topics: BTreeMap<String, u64>,
    keyring: Option<Keyring>,
}

impl MessageCounter {
    /// Starts to count. The transaction that ends an operation has an empty `step`.
    pub fn new(claim: &Claim, step: &str) -> Self {
        let (operation, id, fingerprint) = (claim.fence().operation, claim.id().clone(), claim.fingerprint());
        let keyring = claim.sealer.as_ref().map(|sealer| sealer.keyring.clone());
        Self { operation, id, fingerprint, step: step.to_owned(), topics: BTreeMap::new(), keyring }
    }

    /// Returns the operation that emits the messages.
    pub fn operation(&self) -> OperationId {
        self.operation
    }

    /// Counts a message, and returns its id and the message as it is stored: sealed, if the store of the
    /// claim [encrypts](crate::encryption). Call it in the task that emits.
    pub fn for_outbox(&mut self, message: Message) -> (MessageId, Message) {
        let id = self.id(&message);
        (id, message.into_stored(id, self.keyring.as_ref()))
    }

    /// Counts a message and returns its id. [`for_outbox`](Self::for_outbox) also seals it.
    pub fn id(&mut self, message: &Message) -> MessageId {
        let topic = message.topic();
        let ordinal = *self.topics.entry(topic.to_owned()).and_modify(|last| *last += 1).or_insert(0);
        if !message.has_stable_id {
            return MessageId::of(self.operation, &self.step, topic, ordinal);
        }
        let [scope, key, step, topic] =
            [self.id.scope().as_str(), self.id.key().as_str(), &self.step, topic].map(str::as_bytes);
        let parts = [scope, key, &self.fingerprint.to_bytes(), step, topic, &ordinal.to_be_bytes()];
        MessageId::derived(b"idem stable message id 1", &parts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(byte: u8) -> OperationId {
        OperationId::from_bytes([byte; 16])
    }

    fn counter(byte: u8) -> MessageCounter {
        let id = KeyId::new(crate::Scope::new("a").unwrap(), "b".parse().unwrap());
        let fence = crate::store::Fence { operation: operation(byte), token: 1 };
        MessageCounter::new(
            &Claim::new(id, fence, Fingerprint::from_bytes([1; 33]), crate::store::Origin::New),
            "",
        )
    }

    #[test]
    fn a_stable_id_survives_its_record() {
        let message = Message::json("t", "").unwrap().stable_id();
        let ids = [1, 2].map(|operation| counter(operation).id(&message).to_string());
        assert_eq!(ids, ["36cab075-a192-8a06-81c6-c95306aaa211"; 2]);
        assert!(message.random_id().is_err());
    }

    #[test]
    fn an_id_depends_on_everything_that_names_the_message() {
        let first = MessageId::of(operation(1), "step", "topic", 0);
        assert_eq!(first, MessageId::of(operation(1), "step", "topic", 0));
        let others = [
            MessageId::of(operation(2), "step", "topic", 0),
            MessageId::of(operation(1), "", "topic", 0),
            MessageId::of(operation(1), "step", "topi", 0),
            MessageId::of(operation(1), "stept", "opic", 0),
            MessageId::of(operation(1), "step", "topic", 1),
        ];
        assert!(!others.contains(&first));
        assert_eq!(first.uuid().get_version_num(), 8);
    }

    #[test]
    fn the_messages_of_a_transaction_are_counted_by_their_topic() {
        let ids = || {
            let mut numbered = counter(1);
            ["a", "b", "a"].map(|topic| numbered.id(&Message::json(topic, "").unwrap()))
        };
        let [first, other, second] = ids();
        assert!(first != second && first != other && second != other);
        assert_eq!(ids(), [first, other, second], "a repeated transaction gives the same ids");
        assert_eq!(second, MessageId::of(operation(1), "", "a", 1));
    }

    #[test]
    fn invalid_text_is_refused_by_field_and_size() {
        let long = "x".repeat(256);
        let message = || Message::new("t", "text/plain", "x").expect("valid");
        let refused = [
            ("topic", Message::new(&long, "text/plain", "").err()),
            ("topic", Message::new("a\0", "text/plain", "").err()),
            ("topic", Message::new("order created", "text/plain", "").err()),
            ("content type", Message::new("t", "", "").err()),
            ("message", Message::new("t", "text/plain", vec![0; MAX_MESSAGE + 1]).err()),
            ("message", message().header("a", vec![0; MAX_MESSAGE]).err()),
            ("header name", message().header("", "").err()),
            ("order key", message().ordered_by(long.clone()).err()),
        ];
        for (field, invalid) in refused {
            assert_eq!(invalid.map(|it| it.field()), Some(field));
        }
        assert!(Message::new("t", "text/plain", vec![0; MAX_MESSAGE]).is_ok());
    }

    #[test]
    fn debug_shows_no_content() {
        let message = Message::new("t", "text/plain", "secret").and_then(|it| it.header("a", "secret"));
        assert!(!format!("{message:?}").contains("secret"));
    }
}
