//! [`OutboxStore`] for an encrypted store: opens the messages that a relay claims.

use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use super::Encrypted;
use crate::{
    KeyId,
    error::StoreError,
    outbox::{
        BatchRequest, ClaimedMessage, Cursor, DeadLetter, Depth, FailedMessage, MessageId, OutboxStore,
    },
};

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl<S: OutboxStore> OutboxStore for Encrypted<S> {
    async fn claim_messages(
        &self,
        request: &BatchRequest,
        cursor: &mut Cursor,
    ) -> Result<Option<Vec<ClaimedMessage>>, StoreError> {
        let claimed = self.store.claim_messages(request, cursor).await?;
        Ok(claimed.map(|all| all.into_iter().map(|message| message.open(&self.keyring)).collect()))
    }

    crate::__forward!(self, self.store => mark_published mark_failed release_messages wait_for_messages
        wait_for_jobs is_in_progress outbox_depth dead_letters emit_again retry_dead_letters discard_dead_letters
        discard_messages);
}
