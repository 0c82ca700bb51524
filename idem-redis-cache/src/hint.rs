//! One hint, as Redis stores it.
//!
//! A string of fixed width, so that scripts can compare parts of it and people can read it:
//!
//! | bytes | what |
//! |---|---|
//! | 1 | the version of this format, `1` |
//! | 1 | `r`: the owner is running · `e`: the owner has ended, and its late messages find the place taken |
//! | 32, 16 | the fence: operation, token |
//! | 32 | the owner's attempt id |
//! | 32 | the seal: a digest of the request |
//! | 13 | a time to live in ms: once no more than this is left, the record is asked again |
//!
//! The hint of an ended owner stops after the fence.

use std::ops::Range;

use idem_core::{
    Fingerprint, KeyId,
    store::{AttemptId, Fence, OperationId},
};
use sha2::{Digest as _, Sha256};

/// Where each part of the table above stands.
pub(crate) mod layout {
    use std::ops::Range;

    pub(crate) const VERSION: Range<usize> = 0..1;
    pub(crate) const STATE: Range<usize> = after(VERSION, 1);
    pub(crate) const OPERATION: Range<usize> = after(STATE, 32);
    pub(crate) const TOKEN: Range<usize> = after(OPERATION, 16);
    pub(crate) const ATTEMPT: Range<usize> = after(TOKEN, 32);
    pub(crate) const SEAL: Range<usize> = after(ATTEMPT, 32);
    pub(crate) const ASK_AGAIN: Range<usize> = after(SEAL, 13);

    const fn after(part: Range<usize>, bytes: usize) -> Range<usize> {
        part.end..part.end + bytes
    }
}

/// The name of a record's hint. It is a digest, so no client can choose a key that leads to the hint of another key.
pub(crate) fn name(prefix: &str, id: &KeyId) -> String {
    format!("{prefix}:{}", digest("idem hint name 1", &[prefix.as_bytes()], id))
}

/// The prefix of one store's hints. A digest, so that Redis does not learn the store's address.
pub(crate) fn prefix_of(prefix: &str, identity: &str) -> String {
    let digest = Sha256::new_with_prefix("idem hint store 1").chain_update(identity).finalize();
    format!("{prefix}:{:016x}", digest.iter().take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
}

/// Stands for the request in Redis, so that readers of Redis do not learn what was requested.
///
/// A fingerprint alone is not enough: a reader could guess a short body and check the guess. The client's key is the salt, and
/// Redis has only a digest of that key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Seal(String);

impl Seal {
    pub(crate) fn new(id: &KeyId, fingerprint: Fingerprint) -> Self {
        Self(digest("idem hint seal 1", &[&fingerprint.to_bytes()], id))
    }
}

/// 32 hex digits of a digest of the parts and the key. Each part follows its length, so no two lists give the same bytes.
fn digest(label: &str, parts: &[&[u8]], id: &KeyId) -> String {
    let mut digest = Sha256::new_with_prefix(label);
    let key = [id.scope().as_str().as_bytes(), id.key().as_str().as_bytes()];
    for part in parts.iter().chain(&key) {
        digest.update((part.len() as u64).to_be_bytes());
        digest.update(part);
    }
    let [half @ .., _, _, _, _, _, _, _, _, _, _, _, _, _, _, _, _]: [u8; 32] = digest.finalize().into();
    hex(half)
}

fn hex(bytes: [u8; 16]) -> String {
    format!("{:032x}", u128::from_be_bytes(bytes))
}

/// Says that an owner is running a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hint {
    pub(crate) fence: Fence,
    pub(crate) attempt: AttemptId,
    pub(crate) seal: Seal,
}

impl Hint {
    /// The value in Redis. The record is asked again once the hint has no more than `ask_again` ms to live.
    pub(crate) fn value(&self, ask_again: u64) -> String {
        let digits = layout::ASK_AGAIN.len();
        format!("{}{}{}{ask_again:0digits$}", running(self.fence), hex(self.attempt.to_bytes()), self.seal.0)
    }

    /// Reads the hint of a running owner. Any other value gives `None`.
    pub(crate) fn parse(value: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(value).ok().filter(|text| text.len() == layout::ASK_AGAIN.end)?;
        if !text.starts_with("1r") {
            return None;
        }
        let part =
            |at: Range<usize>| text.get(at).filter(|part| part.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let id = |at| Some(u128::from_str_radix(part(at)?, 16).ok()?.to_be_bytes());
        let token = u64::from_str_radix(part(layout::TOKEN)?, 16).ok()?;
        Some(Self {
            fence: Fence { operation: OperationId::from_bytes(id(layout::OPERATION)?), token },
            attempt: AttemptId::from_bytes(id(layout::ATTEMPT)?),
            seal: Seal(part(layout::SEAL)?.to_owned()),
        })
    }
}

/// The beginning of a running owner's hint.
pub(crate) fn running(fence: Fence) -> String {
    format!("1r{}{:016x}", hex(fence.operation.to_bytes()), fence.token)
}

/// The value that stays after an owner has ended.
pub(crate) fn ended(fence: Fence) -> String {
    format!("1e{}{:016x}", hex(fence.operation.to_bytes()), fence.token)
}

#[cfg(test)]
mod tests {
    use idem_core::Scope;

    use super::*;

    fn id(scope: &str, key: &str) -> KeyId {
        KeyId::new(Scope::new(scope).expect("valid"), key.parse().expect("valid"))
    }

    fn same(body: &str) -> Fingerprint {
        Fingerprint::of("test").body(body.as_bytes()).finish().current()
    }

    #[test]
    fn names_are_digests_that_no_text_can_aim_at() {
        let names = [
            name("idem", &id("a", "b:c")),
            name("idem", &id("a:b", "c")),
            name("idem", &id("a:b:c", "{x}")),
            name("idem:a", &id("b", "c")),
            name("other", &id("a", "b:c")),
        ];
        for (number, one) in names.iter().enumerate() {
            assert!(names.iter().skip(number + 1).all(|other| other != one), "{names:?}");
            // Without braces, a cluster spreads the names by their digest, and no client can choose the node.
            assert!(one.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b':'), "{one}");
        }
    }

    #[test]
    fn redis_is_shown_neither_the_key_nor_anything_to_check_a_guess_with() {
        let (one, other) =
            (Seal::new(&id("a", "key-secret"), same("10")), Seal::new(&id("a", "k2"), same("10")));
        assert_ne!(one, other, "the same body under another key looks different");
        assert_ne!(one, Seal::new(&id("a", "key-secret"), same("11")));
        assert!(!format!("{one:?}{}", name("idem", &id("a", "key-secret"))).contains("secret"));
    }

    #[test]
    fn any_other_value_is_not_a_hint() {
        let hint = Hint {
            fence: Fence { operation: OperationId::random(), token: 7 },
            attempt: AttemptId::random(),
            seal: Seal::new(&id("a", "b"), same("10")),
        };
        let value = hint.value(89_000);
        assert_eq!((value.len(), Hint::parse(value.as_bytes())), (127, Some(hint.clone())));
        assert!(value.starts_with(&running(hint.fence)));
        for cut in 0..value.len() {
            assert_eq!(Hint::parse(&value.as_bytes()[..cut]), None);
        }
        let spoiled = |at: usize, byte: u8| {
            let mut bytes = value.clone().into_bytes();
            bytes[at] = byte;
            Hint::parse(&bytes)
        };
        for at in 0..114 {
            assert_eq!(spoiled(at, b'+'), None, "{at}");
            assert_eq!(spoiled(at, 0xff), None, "{at}");
        }
        assert_eq!(spoiled(0, b'2'), None, "another version");
        assert_eq!(Hint::parse(ended(hint.fence).as_bytes()), None);
    }
}
