//! The encrypted form of a response, and of a message's content.
//!
//! This form has the status 500, no body, and one header line that HTTP does not allow, whose value is the
//! ciphertext, called the envelope. So code that knows nothing of encryption sends no ciphertext, and neither
//! a handler nor a client can forge a sealed response.

use bytes::{Buf as _, Bytes};

use super::StoredResponse;
use crate::{
    KeyId,
    values::keyring::{Keyring, SealedValue, Unopened},
};

const ENVELOPE_HEADER: &str = "\u{1}sealed";
/// The field name that a sealed response is bound to. It is part of the stored format.
const RESPONSE_FIELD: &str = "answer";

impl StoredResponse {
    pub(crate) fn of_envelope(envelope: Bytes) -> Self {
        Self { status: 500, headers: vec![(ENVELOPE_HEADER.to_owned(), envelope)], body: Bytes::new() }
    }

    pub(crate) fn envelope(&self) -> Option<&Bytes> {
        self.headers.first().filter(|(name, _)| name == ENVELOPE_HEADER).map(|(_, envelope)| envelope)
    }

    /// Describes the response's encryption, if it is sealed.
    pub(crate) fn sealed_response(&self) -> Option<SealedValue> {
        self.envelope().map(|envelope| SealedValue::of(RESPONSE_FIELD, envelope))
    }

    pub(crate) fn seal(&self, keyring: &Keyring, context: &[&[u8]]) -> Self {
        let headers = self.encode_headers();
        let length = u32::try_from(headers.len()).unwrap_or(u32::MAX).to_be_bytes();
        let plain = [&self.status.to_be_bytes()[..], &length, &headers, &self.body].concat();
        Self::of_envelope(keyring.seal(context, &plain).into())
    }

    pub(crate) fn open(
        self,
        keyring: &Keyring,
        field: &'static str,
        context: &[&[u8]],
    ) -> Result<Self, Unopened> {
        let Some(envelope) = self.envelope() else { return keyring.allow_plain(field).map(|()| self) };
        let mut plain = Bytes::from(keyring.open(field, context, envelope)?);
        let (status, length) = (plain.try_get_u16().ok(), plain.try_get_u32().ok());
        let headers =
            length.map(|it| it as usize).filter(|it| *it <= plain.len()).map(|it| plain.split_to(it));
        let opened =
            status.zip(headers).and_then(|(status, headers)| Self::from_columns(status, headers, plain).ok());
        opened.ok_or_else(|| Unopened::Changed(SealedValue::of(field, envelope)))
    }

    pub(crate) fn seal_response(&self, keyring: &Keyring, id: &KeyId) -> Self {
        self.seal(keyring, &id.context(RESPONSE_FIELD))
    }

    pub(crate) fn open_response(self, keyring: &Keyring, id: &KeyId) -> Result<Self, Unopened> {
        // A store writes the responses of tombstones itself, so even a strict keyring accepts them in plain
        // text.
        if matches!(self.status, 409 | 410)
            && [Self::cancelled(), Self::expired(), Self::expired_unfinished()].contains(&self)
        {
            return Ok(self);
        }
        self.open(keyring, RESPONSE_FIELD, &id.context(RESPONSE_FIELD))
    }
}
