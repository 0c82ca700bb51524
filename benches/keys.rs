//! The keys and the answer of the benches that call a store directly.

use std::time::Duration;

use idem_core::{Fingerprint, KeyId, Scope, StoredResponse, store::ClaimRequest};
use uuid::Uuid;

/// How long each key is kept.
pub const RETENTION: Duration = Duration::from_hours(24);

const LEASE: Duration = Duration::from_mins(10);

/// The answer of every operation, 200 bytes.
pub fn answer() -> StoredResponse {
    StoredResponse::new(201, vec![b'x'; 200]).expect("an answer")
}

/// A request for a new key. Keys are random, as those of clients.
pub fn request() -> ClaimRequest {
    let scope = Scope::new("bench").expect("a scope");
    let id = KeyId::new(scope, Uuid::new_v4().to_string().parse().expect("a key"));
    let same = Fingerprint::of("bench").body(b"{\"amount\":1000}").finish();
    ClaimRequest::new(id, same, LEASE, RETENTION).expect("a request")
}
