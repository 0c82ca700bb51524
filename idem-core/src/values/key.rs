//! The key of an operation: the scope of its owner and the string of the client. Logs never contain them.

use std::{fmt, str::FromStr, sync::Arc};

use serde::Serialize;
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::{error::Invalid, values::digest};

/// The account that a key belongs to, which the server derives from the authenticated caller.
///
/// Two accounts may use the same key, because each has its own scope. `Idempotency::for_account` makes the
/// scope for you. You need this type for a scope of your own, or to look a key up:
///
/// ```
/// # mod idem { pub use idem_core::*; }
/// use idem::Scope;
///
/// assert_eq!(Scope::new("acct_42")?.as_str(), "acct_42");
/// // Customer 42 and merchant 42 must not share their keys.
/// assert_ne!(Scope::new(("customer", 42))?, Scope::new(("merchant", 42))?);
/// # Ok::<_, idem::BoxError>(())
/// ```
///
/// A scope is text of 1 to [`Scope::MAX`] bytes without NUL, and half of the primary key. There is no
/// default, because with a shared scope one caller could read the stored response of another.
///
/// Use a *stable* identity, such as an account id, and not a credential that may be rotated between two
/// retries. If the client chooses a value, such as a header or an address, use it only together with that
/// identity.
///
/// **Source:** draft-ietf-httpapi-idempotency-key-header, section 5 (composite key).
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Scope(Arc<str>);

impl Scope {
    /// The longest scope, in bytes. With the longest key, it stays well under the limit of 2,704 bytes for a
    /// btree entry.
    pub const MAX: usize = 1024;

    /// Precedes the name of a job in its scope and its route.
    pub const JOB_PREFIX: &str = "idem:job ";

    /// Creates the scope of an account id: text, a number or a UUID. Use a tuple for several parts:
    /// `(account, "POST", "/charges")`.
    ///
    /// The value is read through `Serialize`, because `Display` may shorten it: many wallets appear as
    /// `0x0707…0707`. A struct or a map is refused, because it may have a value that changes between two
    /// retries, such as the expiry of a token.
    ///
    /// # Errors
    /// [`Invalid`] if a part is missing, empty or of another type, or if the text is above [`Scope::MAX`]
    /// bytes or has a NUL.
    pub fn new(account: impl Serialize) -> Result<Self, Invalid> {
        let json = serde_json::to_string(&account).unwrap_or_default();
        let text = match serde_json::from_str(&json) {
            Ok(Value::String(text)) => text,
            // A `Value` rounds a `u128`, so its own text is not used.
            Ok(account) if is_id(&account) => json,
            _ => return Err(Invalid::new("scope", "text, a number, or a tuple without empty parts")),
        };
        if text.is_empty() || text.len() > Self::MAX {
            return Err(Invalid::new("scope", "1 to 1024 bytes of text").seen(text.len()));
        }
        if text.contains('\0') {
            return Err(Invalid::new("scope", "text without NUL").seen(text.len()));
        }
        Ok(Self(text.into()))
    }

    /// Returns the text, for the parameters of a store. Do not log it. A tuple is a JSON array.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

fn is_id(value: &Value) -> bool {
    match value {
        // All callers would share `true`, such as "is authenticated".
        Value::Null | Value::Bool(_) | Value::Object(_) => false,
        Value::Number(_) => true,
        Value::String(text) => !text.is_empty(),
        Value::Array(parts) => !parts.is_empty() && parts.iter().all(is_id),
    }
}

impl fmt::Debug for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Scope({})", short_digest(&[self.0.as_bytes()]))
    }
}

/// The key that the client sends: 1 to 255 visible ASCII characters.
///
/// The key is the decoded text of the header. Keys are compared byte for byte, without trimming, case folding
/// or normalisation. A space counts as visible, because the string format of the header allows it.
///
/// **Source:** draft-ietf-httpapi-idempotency-key-header, section 2.1; RFC 9651, section 3.3.3.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[doc(alias = "idempotency key")]
pub struct Key(Arc<str>);

impl Key {
    /// The longest key, in characters.
    pub const MAX: usize = 255;

    /// Creates the key that a client has sent, without the quotes of its header.
    ///
    /// # Errors
    /// [`Invalid`] unless the text is 1 to 255 visible ASCII characters.
    pub fn new(text: &str) -> Result<Self, Invalid> {
        text.parse()
    }

    /// Makes a key of any text or bytes: their SHA-256 as 64 hex digits.
    ///
    /// Use it for the ids of messages and files, which may be longer than 255 characters or have other
    /// characters than a key. The key of an HTTP request is not stored as a digest: use [`new`](Self::new) to
    /// find its record.
    ///
    /// ```
    /// # mod idem { pub use idem_core::*; }
    /// use idem::store::Key;
    ///
    /// assert_ne!(Key::digest("Zoë 1"), Key::digest("Zoë 2"));
    /// assert_eq!(Key::digest("Zoë 1").as_str().len(), 64);
    /// ```
    pub fn digest(id: impl AsRef<[u8]>) -> Self {
        Self(hex(&Sha256::digest(id)).into())
    }

    /// Returns the text, for the parameters of a store. Do not log it.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Key {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        if text.is_empty() || text.len() > Self::MAX {
            return Err(Invalid::new("key", "1 to 255 characters").seen(text.len()));
        }
        if !text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
            return Err(Invalid::new("key", "visible ascii characters").seen(text.len()));
        }
        Ok(Self(text.into()))
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", short_digest(&[self.0.as_bytes()]))
    }
}

/// The primary key of a record: a key in its scope.
///
/// `Debug` shows its [`name`](Self::name). There is no `Display`, because 8 digits are not unique.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct KeyId {
    scope: Scope,
    key: Key,
}

impl KeyId {
    /// Returns the associated data that a sealed value of this record is bound to.
    pub(crate) fn context(&self, field: &'static str) -> [&[u8]; 3] {
        [field, self.scope().as_str(), self.key().as_str()].map(str::as_bytes)
    }

    /// Creates the id of `key` in `scope`.
    pub fn new(scope: Scope, key: Key) -> Self {
        Self { scope, key }
    }

    /// Returns the owner of the key.
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// Returns the key that the client sent.
    pub fn key(&self) -> &Key {
        &self.key
    }

    /// Returns 8 hex digits of a digest, which name the record in logs and for operators.
    pub fn name(&self) -> String {
        short_digest(&[self.scope.0.as_bytes(), self.key.0.as_bytes()])
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyId({})", self.name())
    }
}

fn short_digest(parts: &[&[u8]]) -> String {
    hex(&digest::of_parts(b"", parts)[..4])
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from_digit(u32::from(digit), 16).unwrap_or('0')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_1_to_255_visible_ascii_characters() {
        assert!("".parse::<Key>().is_err());
        assert!("a".repeat(255).parse::<Key>().is_ok());
        let error = "a".repeat(256).parse::<Key>().expect_err("too long");
        assert_eq!(error.to_string(), "key must be 1 to 255 characters; seen=256");
        for bad in ["a\tb", "a\nb", "a\u{7f}", "\u{e9}", "a\0"] {
            assert!(bad.parse::<Key>().is_err(), "{bad:?}");
        }
        assert_eq!("a b".parse::<Key>().expect("a space is visible").as_str(), "a b");
    }

    #[test]
    fn keys_are_compared_byte_for_byte() {
        assert_ne!("abc".parse::<Key>(), "ABC".parse::<Key>());
        assert_ne!("k".parse::<Key>(), "k ".parse::<Key>());
    }

    #[test]
    fn two_wallets_that_print_alike_are_two_scopes() {
        struct Wallet([u8; 4]);
        impl fmt::Display for Wallet {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "0x{:02x}…{:02x}", self.0[0], self.0[3])
            }
        }
        impl Serialize for Wallet {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                self.0.serialize(serializer)
            }
        }
        let [one, other] = [Wallet([7, 1, 1, 7]), Wallet([7, 2, 2, 7])];
        assert_eq!(one.to_string(), other.to_string());
        assert_ne!(Scope::new(&one).expect("valid"), Scope::new(&other).expect("valid"));
    }

    #[test]
    fn the_parts_of_a_scope_do_not_run_into_each_other() {
        assert_eq!(Scope::new((7, "POST", "/a")).expect("valid").as_str(), r#"[7,"POST","/a"]"#);
        assert_ne!(Scope::new(("a:b", "c")), Scope::new(("a", "b:c")));
        assert_ne!(Scope::new(("a\",\"b",)), Scope::new(("a", "b")));
    }

    #[test]
    fn callers_without_an_account_share_no_scope() {
        assert!(Scope::new(None::<u64>).is_err());
        assert!(Scope::new(()).is_err());
        assert!(Scope::new(true).is_err());
        assert!(Scope::new(Vec::<u64>::new()).is_err());
        assert!(Scope::new(("", "/charges")).is_err());
        assert!(Scope::new((None::<u64>, "/charges")).is_err());
        assert!(Scope::new(f64::NAN).is_err());
    }

    #[test]
    fn the_claims_of_a_token_are_no_scope() {
        assert!(Scope::new(serde_json::json!({"sub": "anna", "exp": 1_800_000_000})).is_err());
    }

    #[test]
    fn a_scope_has_limits_and_no_nul() {
        assert!(Scope::new("").is_err());
        assert!(Scope::new("a\0b").is_err());
        assert!(Scope::new("x".repeat(Scope::MAX)).is_ok());
        let error = Scope::new("x".repeat(Scope::MAX + 1)).expect_err("too long");
        assert_eq!(error.to_string(), "scope must be 1 to 1024 bytes of text; seen=1025");
        assert_eq!(Scope::new(42).expect("a number is text").as_str(), "42");
        assert_eq!(Scope::new(u128::MAX).expect("a number").as_str(), u128::MAX.to_string());
    }

    #[test]
    fn nothing_prints_a_scope_or_a_key() {
        let id =
            KeyId::new(Scope::new("tenant-secret").expect("valid"), "key-secret".parse().expect("valid"));
        let printed = format!("{id:?} {:?} {:?}", id.scope(), id.key());
        assert!(!printed.contains("secret"), "{printed}");
        assert_eq!(format!("{id:?}").len(), "KeyId(01234567)".len());
    }
}
