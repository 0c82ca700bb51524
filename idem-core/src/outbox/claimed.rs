//! A claimed message: decodes its stored headers, and opens its content if that is sealed.

use std::time::Duration;

use bytes::Bytes;

use super::{
    Outgoing,
    message::{FIELD, context},
};
use crate::{
    StoredResponse,
    values::keyring::{Keyring, SealedValue, Unopened},
};

/// A message that a store has claimed for a relay.
#[derive(Debug)]
pub struct ClaimedMessage {
    pub(super) message: Outgoing,
    /// The previous claim of the message ended without a result.
    pub(super) was_abandoned: bool,
    /// The stored headers do not decode.
    pub(super) is_damaged: bool,
    remaining_delay: Duration,
    /// Why the content must not be published: it cannot be decrypted, or a strict keyring refuses it as
    /// plain.
    pub(super) unopened: Option<Unopened>,
    /// The encrypted content, until [`open`](Self::open) takes it.
    sealed: Option<StoredResponse>,
}

impl ClaimedMessage {
    /// Adds the [encoded headers](super::Message::encode_headers) to a message, whose tries are those before
    /// this claim. `was_abandoned` says that the last claim ended without a result.
    ///
    /// `remaining_delay` is how far [the message's time](super::Message::not_before) lies ahead of the
    /// store's clock. It is zero if that time has come, or if the message has none.
    pub fn new(
        message: Outgoing,
        headers: impl Into<Bytes>,
        was_abandoned: bool,
        remaining_delay: Duration,
    ) -> Self {
        let decoded = StoredResponse::from_columns(200, headers, Bytes::new());
        let (is_damaged, mut plain) = (decoded.is_err(), decoded.ok());
        let sealed = plain.take_if(|content| content.envelope().is_some());
        let value = sealed.as_ref().and_then(StoredResponse::envelope).map(|it| SealedValue::of(FIELD, it));
        Self {
            message: with_headers(message, plain.as_ref()),
            was_abandoned,
            is_damaged,
            remaining_delay,
            unopened: value.map(Unopened::NoKey),
            sealed,
        }
    }

    /// Returns the rest of the delay that the store has reported.
    pub fn remaining_delay(&self) -> Duration {
        self.remaining_delay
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
