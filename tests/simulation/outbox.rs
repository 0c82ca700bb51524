//! The outbox as the relay of the jobs sees it: each call stops the virtual clock, which runs during the jobs.

use std::{fmt, sync::Arc, time::Duration};

use async_trait::async_trait;
use idem::{
    KeyId,
    error::StoreError,
    outbox::{
        BatchRequest, ClaimedMessage, Cursor, DeadLetter, Depth, FailedMessage, MessageId, OutboxStore,
    },
};
use sqlx::types::Uuid;

use crate::host::Host;

pub(crate) struct Timeless {
    pub(crate) store: Arc<dyn OutboxStore>,
    pub(crate) host: Arc<Host>,
}

#[async_trait]
impl OutboxStore for Timeless {
    async fn claim_messages(
        &self,
        request: &BatchRequest,
        cursor: &mut Cursor,
    ) -> Result<Option<Vec<ClaimedMessage>>, StoreError> {
        let _io = self.host.io();
        self.store.claim_messages(request, cursor).await
    }

    async fn mark_published(
        &self,
        token: Uuid,
        ids: &[MessageId],
        keep: Duration,
    ) -> Result<u64, StoreError> {
        let _io = self.host.io();
        self.store.mark_published(token, ids, keep).await
    }

    async fn mark_failed(&self, token: Uuid, failed: &[FailedMessage]) -> Result<Vec<MessageId>, StoreError> {
        let _io = self.host.io();
        self.store.mark_failed(token, failed).await
    }

    async fn release_messages(&self, token: Uuid, ids: &[MessageId]) -> Result<u64, StoreError> {
        let _io = self.host.io();
        self.store.release_messages(token, ids).await
    }

    async fn wait_for_jobs(&self, cursor: &mut Cursor) {
        self.store.wait_for_jobs(cursor).await;
    }

    async fn is_in_progress(&self, id: &KeyId) -> Result<bool, StoreError> {
        let _io = self.host.io();
        self.store.is_in_progress(id).await
    }

    async fn outbox_depth(&self) -> Result<Depth, StoreError> {
        let _io = self.host.io();
        self.store.outbox_depth().await
    }

    async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError> {
        let _io = self.host.io();
        self.store.dead_letters(limit).await
    }

    async fn emit_again(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let _io = self.host.io();
        self.store.emit_again(ids).await
    }

    async fn retry_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let _io = self.host.io();
        self.store.retry_dead_letters(ids).await
    }

    async fn discard_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let _io = self.host.io();
        self.store.discard_dead_letters(ids).await
    }

    async fn discard_messages(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let _io = self.host.io();
        self.store.discard_messages(ids).await
    }
}

impl fmt::Debug for Timeless {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Timeless")
    }
}
