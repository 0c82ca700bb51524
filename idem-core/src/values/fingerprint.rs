//! Fingerprints, which tell whether two requests are the same. During a rolling deployment, a request can
//! have several.

use std::fmt;

mod builder;
#[cfg(test)]
mod tests;

pub use builder::FingerprintBuilder;

/// A version byte and a SHA-256 digest of 32 bytes. Two requests with the same fingerprint are the same.
///
/// The version names the rules for the digest: the normal forms and the layout of the hashed bytes. The rules
/// of a version never change; a change is a new version. Fingerprints of two versions cannot be compared, so
/// they are not different either: see [`Comparison::NotComparable`].
///
/// Create it with [`Fingerprint::of`]. `Debug` shows only the version, because the digest of a short body
/// reveals the body.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Fingerprint {
    version: u8,
    digest: [u8; 32],
}

impl Fingerprint {
    /// Starts the fingerprint of a request. `kind` is the type of the request, such as `"http"` or
    /// `"queue payouts"`. Requests of two kinds never have the same fingerprint, even if their parts are
    /// equal.
    pub fn of(kind: &str) -> FingerprintBuilder {
        FingerprintBuilder::new(kind)
    }

    /// Returns the version byte and the digest, as stores keep them.
    pub fn to_bytes(self) -> [u8; 33] {
        let mut bytes = [0; 33];
        let [version, digest @ ..] = &mut bytes;
        *version = self.version;
        *digest = self.digest;
        bytes
    }

    /// Creates a fingerprint from the bytes of [`to_bytes`](Self::to_bytes). Any 33 bytes are valid. An
    /// unknown version is kept and compares as [`Comparison::NotComparable`].
    pub fn from_bytes([version, digest @ ..]: [u8; 33]) -> Self {
        Self { version, digest }
    }

    /// Returns the version of the rules for the digest.
    pub fn version(self) -> u8 {
        self.version
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fingerprint(v{})", self.version)
    }
}

/// The fingerprints of one request, one for each version of the rules that an existing record may have.
///
/// A new record gets the [`current`](Self::current) fingerprint. An old record is compared with the
/// fingerprint of *its own* version. So a deployment that changes the rules does not turn legitimate retries
/// into mismatches. First deploy the new version to all readers, and then let the first process write it. Old
/// processes get [`Comparison::NotComparable`] for its records.
///
/// # Examples
///
/// ```
/// # mod idem { pub use idem_core::*; }
/// use idem::{Fingerprint, fingerprint::Comparison};
///
/// let request = || Fingerprint::of("queue payouts").field("tenant", "acme").body(b"pay 10");
/// let recorded = request().finish().current();
///
/// assert!(request().finish().accepts(recorded));
/// assert_eq!(request().field("dry", "1").finish().compare(recorded), Comparison::Different);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Fingerprints {
    current: Fingerprint,
    older: Vec<Fingerprint>,
}

impl Fingerprints {
    /// Creates a set that accepts only records with this fingerprint.
    pub fn new(current: Fingerprint) -> Self {
        Self { current, older: Vec::new() }
    }

    /// Also accepts records with this fingerprint. Use it for an older version of the rules, an older rule of
    /// your own, or an older pepper, which is a secret that is mixed into the hash.
    #[must_use]
    pub fn accept(mut self, older: Fingerprint) -> Self {
        if !self.accepts(older) {
            self.older.push(older);
        }
        self
    }

    /// Returns the fingerprint for a new record.
    pub fn current(&self) -> Fingerprint {
        self.current
    }

    /// Returns all fingerprints: the current one, and then the older ones in the order in which they were
    /// added.
    pub fn iter(&self) -> impl Iterator<Item = Fingerprint> {
        std::iter::once(self.current).chain(self.older.iter().copied())
    }

    /// Compares the fingerprint of a record with the fingerprints of this request that have the same version.
    pub fn compare(&self, recorded: Fingerprint) -> Comparison {
        let mut own = self.iter().filter(|own| own.version == recorded.version).peekable();
        if own.peek().is_none() {
            return Comparison::NotComparable;
        }
        if own.any(|own| own == recorded) { Comparison::Same } else { Comparison::Different }
    }

    /// Returns whether the record belongs to this request: [`compare`](Self::compare) returns
    /// [`Comparison::Same`].
    pub fn accepts(&self, recorded: Fingerprint) -> bool {
        self.compare(recorded) == Comparison::Same
    }
}

/// The result of comparing a request with a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// The requests are the same, so this one is a retry.
    Same,
    /// The key was used for another request. The claim is refused in every state of the record.
    Different,
    /// This process does not know the version of the record, so it cannot compare them. The claim fails as
    /// unavailable, and the client tries again with the same key.
    NotComparable,
}
