//! Hooks for the harness of idem-conformance, and for the tests of this workspace.

use std::time::Duration;

use idem_core::{encryption::Keyring, error::StoreError};

use crate::{
    SqliteStore,
    connection::{clock::micros, error::named},
};

impl SqliteStore {
    /// Stands for another process with these keys. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn __with_keyring(self, keyring: Keyring) -> Self {
        Self { keyring: Some(keyring), ..self }
    }

    /// Moves every stored time into the past, for harnesses. Not a stable interface.
    #[doc(hidden)]
    pub async fn __elapse(&self, by: Duration) -> Result<(), StoreError> {
        const ELAPSE: &str = "
UPDATE idempotency_key SET claimed_at = claimed_at - $1, lease_until = lease_until - $1,
  repeat_until = iif(repeat_until = -1, -1, repeat_until - $1), created_at = created_at - $1,
  ended_at = ended_at - $1, expires_at = expires_at - $1;
UPDATE idempotency_key_inbox SET received_at = received_at - $1, expires_at = expires_at - $1;
UPDATE idempotency_key_outbox SET created_at = created_at - $1, due_at = due_at - $1,
  published_at = published_at - $1, expires_at = expires_at - $1, dead_at = dead_at - $1";
        named("elapse", self.database.execute(|_| sqlx::query(ELAPSE).bind(micros(by)))).await.map(drop)
    }
}
