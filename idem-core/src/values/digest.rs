//! The digest from which ids and names are derived.

use sha2::{Digest as _, Sha256};

/// Returns the first half of the SHA-256 of the prefix and the parts. Providers and consumers store ids that
/// are derived from this digest, so the digest must never change.
pub(crate) fn of_parts(prefix: &[u8], parts: &[&[u8]]) -> [u8; 16] {
    let mut digest = Sha256::new_with_prefix(prefix);
    for part in parts {
        // The lengths ensure that two different lists of parts never give the same bytes.
        digest.update((part.len() as u64).to_be_bytes());
        digest.update(part);
    }
    let [first @ .., _, _, _, _, _, _, _, _, _, _, _, _, _, _, _, _]: [u8; 32] = digest.finalize().into();
    first
}
