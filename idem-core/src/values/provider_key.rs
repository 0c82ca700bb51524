//! The idempotency key for a provider.

use std::fmt;

use crate::{Fingerprint, KeyId, values::digest};

/// The idempotency key that an effect's closure sends to its provider. It is the same in every run, so the
/// provider recognises a repeated call.
///
/// ```
/// # mod idem { pub use idem_core::*; }
/// use idem::engine::ProviderKey;
///
/// /// Call this in the closure of `op.effect`, which gets the provider key as its argument.
/// fn headers_of_charge(key: &ProviderKey) -> [(&'static str, String); 2] {
///     [("idempotency-key", key.hex()), ("content-type", "application/json".to_owned())]
/// }
/// ```
///
/// idem adds nothing to your HTTP call. If your closure does not send the provider key, a repeat charges the
/// card again.
///
/// # How it is derived
///
/// The provider key is derived from the scope, the client's key, the fingerprint of the record and the name
/// of the effect. A takeover changes none of them. So the provider recognises a repeat even if the record was
/// lost, as long as the version of the fingerprint is the same. Only an operator's decision can [give a new
/// key](crate::admin::Doubt::needs_new_key).
#[derive(Clone)]
pub struct ProviderKey {
    bytes: [u8; 16],
    is_repeat: bool,
}

impl ProviderKey {
    /// Derives the key. `fingerprint` has to be the record's, and not one that this process computed.
    /// `renewals` is how often an operator has given the effect a new key.
    pub(crate) fn new(id: &KeyId, fingerprint: Fingerprint, effect: &str, renewals: u32) -> Self {
        let (scope, key, fingerprint) = (id.scope().as_str(), id.key().as_str(), fingerprint.to_bytes());
        let number = renewals.to_be_bytes();
        let parts = [scope.as_bytes(), key.as_bytes(), &fingerprint, effect.as_bytes()];
        let parts: Vec<_> = parts.into_iter().chain((renewals > 0).then_some(&number[..])).collect();
        Self { bytes: digest::of_parts(b"idem provider key 1", &parts), is_repeat: false }
    }

    pub(crate) fn repeated(self, is_repeat: bool) -> Self {
        Self { is_repeat, ..self }
    }

    /// Returns whether an earlier call with this key may have happened. Only the key that the closure of an
    /// effect gets can say so.
    ///
    /// Suppose the first call charges the card, and its response is lost. idem repeats the call, and the provider
    /// answers 400, because the card's token has expired and it checks that before it looks at the key. The card
    /// is still charged. So treat a 400 as a decline only if this method returns `false`:
    ///
    /// ```
    /// # mod idem { pub use idem_core::*; }
    /// use idem::{Fault, engine::ProviderKey};
    ///
    /// enum Payment {
    ///     Paid,
    ///     Pending,
    ///     Declined,
    /// }
    ///
    /// /// `state` comes from the response's body, since a 200 alone does not mean "paid".
    /// fn classify(status: u16, state: &str, key: &ProviderKey) -> Result<Payment, Fault> {
    ///     match (status, state) {
    ///         (200, "succeeded") => Ok(Payment::Paid),
    ///         (200, "processing") => Ok(Payment::Pending),
    ///         (402, "card_declined") => Ok(Payment::Declined),
    ///         (400, _) if !key.is_repeat() => Ok(Payment::Declined),
    ///         _ => Err(Fault::unknown(format!("the provider returned {status} {state}"))),
    ///     }
    /// }
    /// ```
    ///
    /// A [repeatable](crate::Effect::repeatable) effect has no start record, so each of its calls counts as a
    /// repeat, apart from the first one in the first run.
    pub fn is_repeat(&self) -> bool {
        self.is_repeat
    }

    /// Returns the provider key as 32 characters `0-9a-f`, to send with the call.
    ///
    /// ```
    /// # mod idem { pub use idem_core::*; }
    /// # fn example(key: idem::engine::ProviderKey) {
    /// let header = ("idempotency-key", key.hex());
    /// # }
    /// ```
    pub fn hex(&self) -> String {
        format!("{:032x}", u128::from_be_bytes(self.bytes))
    }

    /// Returns the key as a UUID of version 8, for providers that need one: 36 characters, with 122 of the
    /// 128 bits.
    pub fn uuid(&self) -> String {
        uuid::Builder::from_custom_bytes(self.bytes).into_uuid().to_string()
    }
}

/// A repeat has the same key as the first call.
impl PartialEq for ProviderKey {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for ProviderKey {}

/// Shows the key as 32 characters.
impl fmt::Display for ProviderKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.hex())
    }
}

/// Hides the key, so that a reader of a log cannot repeat the request of the effect.
impl fmt::Debug for ProviderKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ProviderKey(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Scope;

    fn key(scope: &str, key: &str, body: &[u8], effect: &str) -> String {
        let id = KeyId::new(Scope::new(scope).expect("valid"), key.parse().expect("valid"));
        ProviderKey::new(&id, Fingerprint::of("test").body(body).finish().current(), effect, 0).hex()
    }

    #[test]
    fn the_key_depends_on_everything_that_names_the_effect() {
        let first = key("a", "b", b"c", "d");
        assert_eq!(first, key("a", "b", b"c", "d"));
        let others = [
            key("x", "b", b"c", "d"),
            key("a", "x", b"c", "d"),
            key("a", "b", b"x", "d"),
            key("a", "b", b"c", "x"),
            key("ab", "b", b"c", "d"),
        ];
        assert!(!others.contains(&first));
    }

    #[test]
    fn the_key_has_two_forms() {
        let key = ProviderKey { bytes: [0xab; 16], is_repeat: false };
        assert_eq!(key.hex(), "ab".repeat(16));
        assert_eq!(key.uuid(), "abababab-abab-8bab-abab-abababababab");
        assert_eq!(format!("{key:?}"), "ProviderKey(..)");
    }
}
