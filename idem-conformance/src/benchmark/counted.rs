//! Counts the claims that reach a store, to show how many a cache in front of it has answered.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use idem_core::{
    KeyId, KeyStatus, KeyStore, Scope, StoredResponse,
    admin::{
        Admin, Decided, Decision, Erased, LoggedDecision, Stuck,
        copy::{Row, Table},
    },
    error::StoreError,
    store::{Claim, ClaimOutcome, ClaimRequest, Record, RecoveryPoint, Repeat},
};

#[derive(Debug)]
pub(super) struct Counted {
    pub(super) store: Arc<dyn Admin>,
    pub(super) claims: Arc<AtomicUsize>,
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl KeyStore for Counted {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        self.claims.fetch_add(1, Ordering::Relaxed);
        self.store.claim(request).await
    }

    idem_core::__forward!(self, self.store => look renew checkpoint complete release ended key_status cancel_key
        max_recovery_data identity takes_unsynced_claims takes_start_records);
}

#[deny(clippy::missing_trait_methods)]
impl Admin for Counted {
    idem_core::__forward!(self, self.store => Admin);
}
