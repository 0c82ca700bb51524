//! A store in front of SQLite, and the defects of its keys and searches.

use std::{
    ops::Range,
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, SystemTime},
};

use idem_conformance::async_trait;
use idem_core::{
    KeyId, KeyStatus, KeyStore, Scope, StoredResponse,
    admin::{
        Admin, Counts, Decided, Decision, Erased, Filter, JobFilter, JobListing, Listing, LoggedDecision,
        Search, Stuck, Wanted,
        copy::{Row, StoredMessage, Table},
    },
    error::{StoreError, StoreErrorKind},
    outbox::Outgoing,
    store::{Claim, ClaimOutcome, ClaimRequest, OperationId, Record, RecoveryPoint, Repeat},
};
use idem_sqlite::SqliteStore;
use uuid::Uuid;

use super::defects::Defect;

#[derive(Clone, Debug)]
pub(super) struct FaultyStore {
    pub(super) inner: SqliteStore,
    pub(super) defect: Defect,
    memory: Arc<Mutex<Memory>>,
}

/// What some defects keep between two calls.
#[derive(Debug, Default)]
pub(super) struct Memory {
    pub(super) last_token: Uuid,
    pub(super) last_batch: Option<(Uuid, Vec<Outgoing>)>,
    pub(super) is_transaction_open: bool,
}

impl FaultyStore {
    pub(super) fn new(inner: SqliteStore, defect: Defect) -> Self {
        Self { inner, defect, memory: Arc::default() }
    }

    pub(super) fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap()
    }

    /// Fails like the default of an optional method, if the store is minimal.
    pub(super) fn optional(&self, method: &'static str) -> Result<(), StoreError> {
        if matches!(self.defect, Defect::Minimal) {
            return Err(StoreError::new(StoreErrorKind::Invalid, method));
        }
        Ok(())
    }

    pub(super) async fn number(&self, sql: &'static str) -> u64 {
        sqlx::query_scalar(sql).fetch_one(self.inner.pool()).await.unwrap()
    }
}

#[async_trait]
impl KeyStore for FaultyStore {
    async fn key_status(&self, id: &KeyId) -> Result<KeyStatus, StoreError> {
        self.optional("key_status")?;
        Ok(match (self.inner.key_status(id).await?, self.defect) {
            (KeyStatus::InDoubt, Defect::DoubtIsUnknown) => KeyStatus::Unknown,
            (status, _) => status,
        })
    }

    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        if matches!(self.defect, Defect::ClaimReplacesDamage) {
            let delete = sqlx::query("DELETE FROM idempotency_key WHERE operation = x'00' AND key = $1");
            delete.bind(request.id.key().as_str()).execute(self.inner.pool()).await.unwrap();
        }
        self.inner.claim(request).await
    }

    idem_core::__forward!(self, self.inner => look renew checkpoint complete release ended cancel_key
        max_recovery_data);
}

#[async_trait]
impl Admin for FaultyStore {
    async fn sweep(&self, limit: u32) -> Result<u64, StoreError> {
        const RECORDS: &str = "SELECT count(*) FROM idempotency_key";
        const DAMAGED: &str = "SELECT count(*) FROM idempotency_key
            WHERE operation = x'00' AND status = 'completed' AND expires_at < unixepoch() * 1000000";
        const BEFORE_DAMAGED: &str = "SELECT count(*) FROM idempotency_key
            WHERE status = 'completed' AND key < (SELECT max(key) FROM idempotency_key WHERE operation = x'00')
              AND expires_at < unixepoch() * 1000000";
        if matches!(self.defect, Defect::SweepDoesNotMeasure) {
            // The store measures only after a batch that is not full.
            return self.inner.sweep(0).await;
        }
        if matches!(self.defect, Defect::SweepFailsOnDamage) && self.number(DAMAGED).await > 0 {
            return Err(StoreError::new(StoreErrorKind::Corrupt, "sweep"));
        }
        if matches!(self.defect, Defect::SweepStopsAtDamage) && self.number(DAMAGED).await > 0 {
            return self.inner.sweep(self.number(BEFORE_DAMAGED).await.try_into().unwrap()).await;
        }
        let before = self.number(RECORDS).await;
        let swept = self.inner.sweep(limit).await?;
        let records = before - self.number(RECORDS).await;
        Ok(if matches!(self.defect, Defect::SweepCountsRecords) { records } else { swept })
    }

    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>, StoreError> {
        if matches!(self.defect, Defect::StuckFailsOnDamage) {
            self.inner.export_rows(Table::Records, None).await?;
        }
        self.inner.stuck(limit).await
    }

    async fn import_rows(&self, rows: &[Row]) -> Result<(), StoreError> {
        let mut rows = rows.to_vec();
        if matches!(self.defect, Defect::ImportsInReverse) {
            rows.reverse();
        }
        self.inner.import_rows(&rows).await
    }

    async fn find(&self, id: &KeyId) -> Result<Option<Record>, StoreError> {
        match self.inner.find(id).await {
            Err(_) if matches!(self.defect, Defect::FindMissesDamage) => Ok(None),
            found => found,
        }
    }

    idem_core::__forward!(self, self.inner => resolve decisions drop_answers sweep_decisions erase_scope
        export_rows log_actions list_log);
}

#[async_trait]
impl Search for FaultyStore {
    async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError> {
        let mut wanted = wanted.clone();
        if let Defect::Searched(change) = self.defect {
            change(&mut wanted);
        }
        let mut found = self.inner.search(&wanted).await?;
        if let Defect::Found(change) = self.defect {
            change(&mut found);
        }
        Ok(found)
    }

    async fn list_records(&self, filter: &Filter) -> Result<Listing, StoreError> {
        let mut filter = filter.clone();
        if let Defect::RecordsFilter(change) = self.defect {
            change(&mut filter);
        }
        self.inner.list_records(&filter).await
    }

    async fn list_jobs(&self, filter: &JobFilter) -> Result<JobListing, StoreError> {
        self.optional("list_jobs")?;
        let mut filter = filter.clone();
        if let Defect::JobsFilter(change) = self.defect {
            change(&mut filter);
        }
        let mut page = self.inner.list_jobs(&filter).await?;
        if let Defect::JobsPage(change) = self.defect {
            change(&mut page);
        }
        Ok(page)
    }

    async fn find_messages(&self, ids: &[Uuid]) -> Result<Vec<StoredMessage>, StoreError> {
        self.optional("find_messages")?;
        let mut found = self.inner.find_messages(ids).await?;
        if let Defect::FoundMessage(change) = self.defect {
            found.iter_mut().for_each(change);
        }
        Ok(found)
    }

    async fn failing_events(&self, limit: u32) -> Result<Vec<StoredMessage>, StoreError> {
        self.optional("failing_events")?;
        let mut found = self.inner.failing_events(limit).await?;
        if let Defect::FailingEvents(change) = self.defect {
            change(&mut found);
        }
        Ok(found)
    }

    idem_core::__forward!(self, self.inner => latest_decisions place count_begun count_states messages_of);
}
