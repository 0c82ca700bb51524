//! The keys of encryption, and the form of one sealed value.
//!
//! A sealed value is [`MAGIC`] (the bytes `ff 69 64 65 6d`), the version 1, the 4 bytes of its key's id, and
//! the output of AES-256-SIV (RFC 5297), which is a tag of 16 bytes and the ciphertext. HKDF-SHA-256 without
//! a salt derives the id and the cipher's 64 bytes from the key, with the infos `idem key id 1` and
//! `idem aes-256-siv 1`.
//!
//! All that precedes the cipher's output is authenticated, and so is the context, which names the field and
//! its record. There is one item of associated data: the first 10 bytes of the value, followed by each item
//! of the context, prefixed with its length as a `u32`. There is no nonce. Numbers are big-endian.
//!
//! | field | context | content | stored as |
//! |---|---|---|---|
//! | response | `answer`, scope, key | the status as a `u16`, the length of the encoded headers as a `u32`, those headers, the body | the status 500, no body, and headers that are the byte 2 and the value |
//! | message | `message`, the 16 bytes of its id, topic, content type, the order key or nothing | like a response with the status 200 | no payload, and headers as for a response |
//! | request | `request`, scope, key, the stored route | its data | the route after `idem:sealed `, and the value as its data |
//! | part of a journal | `journal`, scope, key, the first 26 bytes of the value before it or else the first line, its kind; in the last part also the checkpoint as a `u64` and the point's name, as one item | the next bytes of the journal | its kind, the length of the value as a `u32`, the value |
//!
//! `journal/encrypted.rs` describes how the parts make up a sealed journal. The vectors in
//! `idem-core/src/encryption/vectors.txt` pin these forms.

#[cfg_attr(not(feature = "encryption"), path = "keyring/no_key.rs")]
mod key;
#[cfg(feature = "encryption")]
mod sources;

use std::{fmt, iter::once, sync::Arc};

use super::error_text::ErrorText;
use crate::error::{StoreError, StoreErrorKind};
use key::Key;

pub(crate) const MAGIC: &[u8] = b"\xffidem";
const VERSION: u8 = 1;
const HEADER: usize = MAGIC.len() + 1 + 4;
/// The number of bytes that sealing adds: the header and the authentication tag, which together begin each
/// sealed value.
pub(crate) const OVERHEAD: usize = HEADER + 16;

/// The keys that seal and open stored content. The first key writes, and all keys read.
///
/// Creating one needs the feature `encryption`. Clones share the keys, which are zeroed when the last clone
/// is dropped. `Debug` shows only their ids.
///
/// As text, a keyring is a list of keys of 64 hex digits, separated by commas or white space. The list may
/// also have the word [`read-only`](Self::read_only) or [`strict`](Self::strict), and `#` begins a comment.
///
/// ```
/// # #[cfg(feature = "encryption")] {
/// # mod idem { pub use idem_core::*; }
/// use idem::encryption::Keyring;
///
/// let (new, old) = ("22".repeat(32), "11".repeat(32)); // from `openssl rand -hex 32`
/// let keyring: Keyring = format!("{new}, {old}, strict").parse()?;
/// assert_eq!(keyring.key_ids().len(), 2);
/// # }
/// # Ok::<_, idem_core::error::Invalid>(())
/// ```
#[derive(Clone)]
pub struct Keyring {
    first: Arc<Key>,
    others: Vec<Arc<Key>>,
    mode: Mode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    ReadOnly,
    #[cfg_attr(not(feature = "encryption"), expect(dead_code, reason = "no keyring exists"))]
    Sealing,
    Strict,
}

impl Keyring {
    /// Opens sealed values, and writes plain ones. It is the first step of turning encryption on, and of
    /// turning it off. It undoes [`strict`](Self::strict).
    #[must_use]
    pub fn read_only(self) -> Self {
        Self { mode: Mode::ReadOnly, ..self }
    }

    /// Refuses plain content, which is readable by default. It undoes [`read_only`](Self::read_only).
    #[must_use]
    pub fn strict(self) -> Self {
        Self { mode: Mode::Strict, ..self }
    }

    /// Returns the ids of the keys in their order. An id has 8 hex digits, is derived from its key, and is no
    /// secret.
    pub fn key_ids(&self) -> Vec<String> {
        self.keys().map(|key| hex(key.id())).collect()
    }

    /// Returns whether new content is sealed, which is so unless the keyring is [read-only](Self::read_only).
    pub fn seals(&self) -> bool {
        self.mode != Mode::ReadOnly
    }

    /// Returns whether plain content is [refused](Self::strict).
    pub fn is_strict(&self) -> bool {
        self.mode == Mode::Strict
    }

    fn keys(&self) -> impl Iterator<Item = &Arc<Key>> {
        once(&self.first).chain(&self.others)
    }

    /// Encrypts with the first key. The same input gives the same bytes, so that a store recognises a
    /// repeated write.
    pub(crate) fn seal(&self, context: &[&[u8]], plain: &[u8]) -> Vec<u8> {
        let header = [MAGIC, &[VERSION], &self.first.id()].concat();
        let sealed = self.first.seal(&associated_data(&header, context), plain);
        [header, sealed].concat()
    }

    pub(crate) fn open(
        &self,
        field: &'static str,
        context: &[&[u8]],
        sealed: &[u8],
    ) -> Result<Vec<u8>, Unopened> {
        let value = || SealedValue::of(field, sealed);
        let (header, rest) = sealed.split_at_checked(HEADER).ok_or_else(|| Unopened::Changed(value()))?;
        let mut keys = self.keys().filter(|key| header.ends_with(&key.id())).peekable();
        if keys.peek().is_none() {
            return Err(Unopened::NoKey(value()));
        }
        let is_known = header.strip_prefix(MAGIC).and_then(<[u8]>::first) == Some(&VERSION);
        let plain = keys.find_map(|key| key.open(&associated_data(header, context), rest));
        plain.filter(|_| is_known).ok_or_else(|| Unopened::Changed(value()))
    }

    /// Refuses a plain value in this field if the keyring is strict.
    pub(crate) fn allow_plain(&self, field: &'static str) -> Result<(), Unopened> {
        if self.is_strict() { Err(Unopened::Plain(field)) } else { Ok(()) }
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring")
            .field("key_ids", &self.key_ids())
            .field("mode", &self.mode)
            .finish_non_exhaustive()
    }
}

/// Joins the header and the context into one item, because each item of associated data costs the cipher a
/// MAC of its own.
fn associated_data(header: &[u8], context: &[&[u8]]) -> Vec<u8> {
    let mut data = Vec::with_capacity(context.iter().fold(header.len(), |sum, item| sum + 4 + item.len()));
    data.extend_from_slice(header);
    for item in context {
        data.extend(u32::try_from(item.len()).unwrap_or(u32::MAX).to_be_bytes());
        data.extend_from_slice(item);
    }
    data
}

fn hex(id: [u8; 4]) -> String {
    format!("{:08x}", u32::from_be_bytes(id))
}

/// A value of a record that is sealed. [`Record::sealed`](crate::store::Record::sealed) lists them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SealedValue {
    /// `answer`, `journal` or `request`.
    pub field: &'static str,
    /// The id of its key, or `unknown` if the value is damaged.
    pub key_id: String,
}

impl SealedValue {
    pub(crate) fn of(field: &'static str, sealed: &[u8]) -> Self {
        let id = sealed.get(..HEADER).and_then(<[u8]>::last_chunk);
        Self { field, key_id: id.map_or_else(|| "unknown".to_owned(), |id| hex(*id)) }
    }
}

impl fmt::Display for SealedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {}{}{}", self.field, ErrorText::Sealed, self.key_id)
    }
}

/// Why a stored value cannot be opened, or must not be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unopened {
    #[error("{0}, which this process does not have")]
    NoKey(SealedValue),
    #[error("{0}, but it was changed, belongs to another record, or is from a newer release")]
    Changed(SealedValue),
    #[error("the {0} is not sealed, and the keyring is strict")]
    Plain(&'static str),
}

impl Unopened {
    /// Returns the error of the store's method `call`.
    pub(crate) fn at(self, call: &'static str) -> StoreError {
        StoreError::new(StoreErrorKind::Corrupt, call).because(self.to_string())
    }
}
