//! Publishes to the streams of a NATS server.

use std::{error::Error as _, fmt};

/// The version of the client that [`JetStream`] takes.
pub use async_nats;
use async_nats::{
    HeaderMap, HeaderName, HeaderValue, header,
    jetstream::{
        self, Context, ErrorCode,
        context::{PublishError, PublishErrorKind},
        message::PublishMessage,
    },
};
use async_trait::async_trait;
use idem_core::{
    BoxError,
    error::Invalid,
    outbox::{Outgoing, Publisher},
};
use metrics::counter;
use tracing::warn;

/// Publishes to NATS `JetStream`. A message counts as published after a stream has acknowledged that it stores it.
///
/// The subject is the message's topic, after a [`prefix`](Self::prefix) if you set one. Create a stream for it first: this type
/// creates none, and publishing without a stream fails. The payload is sent byte for byte, with the message's headers, its
/// `Content-Type`, and its id as `Nats-Msg-Id`.
///
/// A stream ignores a second message with the same id within its duplicate window (`duplicate_window`, two minutes by
/// default). The publisher logs an ignored message, and counts it in `idem_outbox_duplicates_total`. Purging a stream
/// does not make it forget the ids, so after a purge, wait until the window has passed before you emit a message with
/// the same id again.
///
/// A message can still arrive twice: after the duplicate window, through a second stream, or by redelivery. So use an
/// inbox in the consumer, with the id from the header `Nats-Msg-Id`.
///
/// The server knows its own headers in one spelling only, so a name that begins with `nats-` is sent with
/// capitals, as in `Nats-Expected-Stream`.
///
/// A message becomes a dead letter at once, without a retry, if the condition in a `Nats-Expected-…` header
/// is false, or if the message is too large for the server or the stream.
///
/// This crate turns on the provider `ring` of rustls. If another dependency turns on `aws-lc-rs`, as
/// reqwest's feature `rustls` does, rustls panics at the first TLS connection, unless `main` has called
/// `rustls::crypto::ring::default_provider().install_default()`.
///
/// The `Context` that you pass to `new` limits the wait for an acknowledgement, by default to 5 seconds.
///
/// ```no_run
/// # async fn open() -> Result<(), Box<dyn std::error::Error>> {
/// use idem_nats::{JetStream, async_nats};
///
/// let client = async_nats::connect("nats://localhost:4222").await?;
/// let publisher = JetStream::new(async_nats::jetstream::new(client)).prefix("shop")?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct JetStream {
    context: Context,
    prefix: Option<String>,
}

/// The longest subject. A server reads at most 4096 bytes as one line by default, and the line holds more than the subject.
const LONGEST: usize = 1024;
const SUBJECT: &str =
    "1 to 1024 bytes of words between dots, without spaces, control characters, `*`, `>` and a leading `$`";

impl JetStream {
    /// Creates a publisher that uses this context. The topics are the subjects.
    pub fn new(context: Context) -> Self {
        Self { context, prefix: None }
    }

    /// Puts this prefix and a dot before every topic.
    ///
    /// # Errors
    /// [`Invalid`] unless the prefix is a valid subject.
    pub fn prefix(mut self, prefix: &str) -> Result<Self, Invalid> {
        check_subject("prefix", prefix)?;
        self.prefix = Some(prefix.to_owned());
        Ok(self)
    }

    fn subject(&self, topic: &str) -> Result<String, Invalid> {
        let subject = match &self.prefix {
            Some(prefix) => format!("{prefix}.{topic}"),
            None => topic.to_owned(),
        };
        check_subject("topic", topic).and_then(|()| check_subject("topic with its prefix", &subject))?;
        Ok(subject)
    }
}

#[async_trait]
impl Publisher for JetStream {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        let subject = self.subject(message.topic())?;
        let headers = headers(message)?;
        let publish = PublishMessage::build().payload(message.payload().clone()).headers(headers);
        // The second await waits for the acknowledgement. "Duplicate" is an acknowledgement too: the stream has the message.
        let acknowledged = async { self.context.send_publish(subject, publish).await?.await };
        let acknowledged = acknowledged.await.map_err(|error| refusal(error, message))?;
        // A cluster of NATS 2.10 remembers the id of a message that it has refused, and calls the repeat a duplicate.
        if acknowledged.sequence == 0 {
            return Err(
                "the stream has not stored the message, although it knows its id; it may be full".into()
            );
        }
        if acknowledged.duplicate {
            counter!("idem_outbox_duplicates_total").increment(1);
            warn!(id = %message.id(), "the stream ignored a message, since its id is in the duplicate window");
        }
        Ok(())
    }
}

/// Makes a refusal final if the same message would get it again.
fn refusal(error: PublishError, message: &Outgoing) -> BoxError {
    let too_large =
        |allowed: &'static str| Invalid::new("message", allowed).seen(message.payload().len()).into();
    let told = error.source().and_then(|it| it.downcast_ref::<jetstream::Error>());
    match told.map(jetstream::Error::error_code) {
        _ if error.kind() == PublishErrorKind::MaxPayloadExceeded => {
            too_large("within the max_payload of the server, with its headers")
        }
        Some(ErrorCode::STREAM_MESSAGE_EXCEEDS_MAXIMUM) => {
            too_large("within the max_msg_size of the stream, with its headers")
        }
        Some(ErrorCode::STREAM_HEADER_EXCEEDS_MAXIMUM) => Invalid::new("headers", "less than 64 KiB").into(),
        Some(
            ErrorCode::STREAM_WRONG_LAST_SEQUENCE
            | ErrorCode::STREAM_WRONG_LAST_MESSAGE_ID
            | ErrorCode::STREAM_NOT_MATCH,
        ) => Invalid::new("a Nats-Expected header", format!("true ({error})")).into(),
        _ => error.into(),
    }
}

/// A message stores names in lower case, and the server knows its own headers in one spelling only.
fn spelled(name: &str) -> String {
    if !name.starts_with("nats-") {
        return name.to_owned();
    }
    let capital = |word: &str| match word.split_at_checked(1) {
        Some((first, rest)) if word != "ttl" => first.to_ascii_uppercase() + rest,
        _ => word.to_ascii_uppercase(),
    };
    name.split('-').map(capital).collect::<Vec<String>>().join("-")
}

/// Subjects that start with a dollar sign belong to the server. A message to one of them could delete a stream.
fn check_subject(field: &'static str, subject: &str) -> Result<(), Invalid> {
    let is_word = |word: &str| {
        !word.is_empty()
            && !word.contains(|it: char| it.is_whitespace() || it.is_control() || matches!(it, '*' | '>'))
    };
    if subject.len() <= LONGEST && !subject.starts_with('$') && subject.split('.').all(is_word) {
        return Ok(());
    }
    Err(Invalid::new(field, SUBJECT).seen(subject.len()))
}

fn headers(message: &Outgoing) -> Result<HeaderMap, Invalid> {
    let mut headers = HeaderMap::new();
    for (name, value) in message.headers() {
        if ["nats-msg-id", "content-type"].iter().any(|own| name.eq_ignore_ascii_case(own)) {
            return Err(Invalid::new(
                "header name",
                "a name other than Nats-Msg-Id and Content-Type, which the publisher sets itself",
            ));
        }
        headers.append(header_name(&spelled(name))?, header_value("header value", value)?);
    }
    headers.insert(header::NATS_MESSAGE_ID, header_value("id", message.id().to_string().as_bytes())?);
    headers.insert(
        HeaderName::from_static("Content-Type"),
        header_value("content type", message.content_type().as_bytes())?,
    );
    Ok(headers)
}

fn header_name(name: &str) -> Result<HeaderName, Invalid> {
    let allowed = "visible ASCII without a colon";
    match name.parse() {
        Ok(parsed) if !name.is_empty() => Ok(parsed),
        Ok(_) | Err(_) => Err(Invalid::new("header name", allowed).seen(name.len())),
    }
}

/// Readers remove the spaces around a header's value, so a value with such spaces would arrive changed.
fn header_value(field: &'static str, value: &[u8]) -> Result<HeaderValue, Invalid> {
    let text = str::from_utf8(value).ok().filter(|text| text.trim() == *text);
    let parsed = text.and_then(|text| text.parse().ok());
    parsed.ok_or(
        Invalid::new(field, "UTF-8 without line breaks and without spaces at its ends").seen(value.len()),
    )
}

/// Shows the prefix, and nothing of the server's address.
impl fmt::Debug for JetStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JetStream").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_subject_is_refused_by_name() {
        for good in ["order", "order.charged", "ÿ.🦀", "a$.b", &"x".repeat(1024)] {
            assert!(check_subject("topic", good).is_ok(), "{good}");
        }
        let long = "x".repeat(1025);
        for bad in [
            "",
            ".",
            "a.",
            ".a",
            "a..b",
            "a b",
            "a\tb",
            "a\r\nPUB b",
            "a\0",
            "*",
            "a.*",
            "a*",
            "a.>",
            "$JS.API.INFO",
            "\u{a0}",
            &long,
        ] {
            let refused = check_subject("topic", bad).expect_err(bad).to_string();
            let (start, end) = ("topic must be 1 to 1024 bytes of words", format!("; seen={}", bad.len()));
            assert!(refused.starts_with(start) && refused.ends_with(&end), "{refused}");
        }
    }

    #[test]
    fn a_header_that_would_not_arrive_as_it_is_is_refused() {
        for bad in [&b"a\r\nb"[..], b"\n", b" a", b"a\t", b"\xff", "\u{2003}a".as_bytes()] {
            let refused = header_value("header value", bad).expect_err("refused");
            assert_eq!(refused.field(), "header value", "{bad:?}");
        }
        assert_eq!(header_value("header value", "ä b\u{1}".as_bytes()).expect("text").as_str(), "ä b\u{1}");
        assert!(header_value("header value", b"").is_ok());
        for bad in ["", "a:b", "a b", "ä", "a\r\n"] {
            assert_eq!(header_name(bad).expect_err("refused").field(), "header name", "{bad}");
        }
        assert!(header_name("traceparent").is_ok());
    }
}
