//! The defects of the calls of an outbox.

#![expect(clippy::wildcard_enum_match_arm, reason = "a defect that is not named changes nothing")]

use std::{
    future::pending,
    mem::{replace, take},
    time::Duration,
};

use idem_conformance::async_trait;
use idem_core::{
    KeyId,
    admin::Admin as _,
    error::{StoreError, StoreErrorKind},
    outbox::{
        BatchRequest, ClaimedMessage, Cursor, DeadLetter, Depth, FailedMessage, MessageId, OutboxStore,
        Outgoing,
    },
};
use sqlx::AssertSqlSafe;
use uuid::Uuid;

use super::{defects::Defect, store::FaultyStore};
use crate::rig::answer;

const UNPUBLISHED: &str = "SELECT count(*) FROM idempotency_key_outbox WHERE published_at ISNULL";
const ABOVE_THE_CLAIMED: &str = "SELECT count(*) FROM idempotency_key_outbox
    WHERE seq > (SELECT ifnull(max(seq), -1) FROM idempotency_key_outbox WHERE tries > 0)";

/// Reports a message that was not abandoned. It has its headers already.
fn claimed(message: &Outgoing, remaining_delay: Duration) -> ClaimedMessage {
    ClaimedMessage::new(message.clone(), answer().encode_headers(), false, remaining_delay)
}

impl FaultyStore {
    fn token(&self, method: &str, token: Uuid) -> Uuid {
        match self.defect {
            Defect::IgnoresToken(faulty) if faulty == method => self.memory().last_token,
            _ => token,
        }
    }

    async fn delete_more(&self, method: &str) {
        if let Defect::AlsoDeletes(faulty, condition) = self.defect
            && faulty == method
        {
            let sql = format!("DELETE FROM idempotency_key_outbox WHERE {condition}");
            sqlx::query(AssertSqlSafe(sql)).execute(self.inner.pool()).await.unwrap();
        }
    }

    async fn overlooks_all(&self, cursor: &mut Cursor) -> bool {
        match self.defect {
            Defect::CursorNeverGoesBack => replace(cursor.state(), true),
            Defect::StopsAtABacklog => self.number(UNPUBLISHED).await >= 2_000,
            Defect::SkipsLowerNumbers => self.number(ABOVE_THE_CLAIMED).await == 0,
            _ => false,
        }
    }
}

#[async_trait]
impl OutboxStore for FaultyStore {
    async fn claim_messages(
        &self,
        request: &BatchRequest,
        cursor: &mut Cursor,
    ) -> Result<Option<Vec<ClaimedMessage>>, StoreError> {
        self.memory().last_token = request.token;
        if self.overlooks_all(cursor).await {
            return Ok(None);
        }
        if let Some((_, batch)) = self.memory().last_batch.take_if(|(token, _)| *token != request.token) {
            return Ok(Some(batch.iter().map(|it| claimed(it, Duration::ZERO)).collect()));
        }
        let mut request = request.clone();
        let mut paused = Vec::new();
        match self.defect {
            Defect::Request(change) => change(&mut request),
            Defect::PassesThePaused => paused = take(&mut request.paused_topics),
            Defect::LocksInSearch if self.memory().is_transaction_open => {
                return Err(
                    StoreError::new(StoreErrorKind::Unavailable, "relay").because("lock wait timeout")
                );
            }
            Defect::Minimal => request.first_tries.clear(),
            _ => {}
        }
        let Some(mut batch) = self.inner.claim_messages(&request, &mut Cursor::default()).await? else {
            return Ok(None);
        };
        batch.retain(|it| !paused.iter().any(|topic| topic == it.message().topic()));
        let messages = batch.iter().map(ClaimedMessage::message);
        match self.defect {
            Defect::ClaimsTwice if !batch.is_empty() => {
                self.memory().last_batch = Some((request.token, messages.cloned().collect()));
            }
            Defect::NeverAbandoned => {
                batch = batch.iter().map(|it| claimed(it.message(), it.remaining_delay())).collect();
            }
            Defect::ReportsNoDelay => batch = messages.map(|it| claimed(it, Duration::ZERO)).collect(),
            _ => {}
        }
        Ok(Some(batch))
    }

    async fn mark_published(
        &self,
        token: Uuid,
        ids: &[MessageId],
        keep: Duration,
    ) -> Result<u64, StoreError> {
        self.inner.mark_published(self.token("mark_published", token), ids, keep).await
    }

    async fn mark_failed(&self, token: Uuid, failed: &[FailedMessage]) -> Result<Vec<MessageId>, StoreError> {
        self.inner.mark_failed(self.token("mark_failed", token), failed).await
    }

    async fn wait_for_messages(&self, cursor: &mut Cursor) {
        if !matches!(self.defect, Defect::Spins("wait_for_messages")) {
            self.inner.wait_for_messages(cursor).await;
        }
    }

    async fn wait_for_jobs(&self, cursor: &mut Cursor) {
        match self.defect {
            Defect::Spins("wait_for_jobs") => {}
            Defect::Minimal => pending().await,
            _ => self.inner.wait_for_jobs(cursor).await,
        }
    }

    async fn is_in_progress(&self, id: &KeyId) -> Result<bool, StoreError> {
        match self.defect {
            Defect::AnyRecordIsInProgress => Ok(self.inner.find(id).await?.is_some()),
            Defect::NothingIsInProgress => Ok(false),
            _ => self.inner.is_in_progress(id).await,
        }
    }

    async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError> {
        let mut letters = self.inner.dead_letters(limit).await?;
        if let Defect::DeadLetters(change) = self.defect {
            change(&mut letters);
        }
        Ok(letters)
    }

    async fn retry_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let dead = self.inner.retry_dead_letters(ids).await?;
        if matches!(self.defect, Defect::RetriesThePublished) {
            self.inner.emit_again(ids).await?;
        }
        Ok(dead)
    }

    async fn discard_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        self.delete_more("discard_dead_letters").await;
        self.inner.discard_dead_letters(ids).await
    }

    async fn discard_messages(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        self.delete_more("discard_messages").await;
        self.inner.discard_messages(ids).await
    }

    idem_core::__forward!(self, self.inner => release_messages outbox_depth emit_again);
}
