//! A store in front of another one, in which a test changes only the calls that it cares about.

use std::{fmt::Debug, time::Duration};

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

/// The store that a [`Hook`] describes.
#[derive(Debug)]
pub struct Hooked<H>(pub H);

macro_rules! forward {
    (
        $($call:ident($($value:ident: $type:ty),*) -> $answer:ty,)*;
        $($admin:ident($($its_value:ident: $its_type:ty),*) -> $its_answer:ty,)*;
        $($job:ident($($job_value:ident: $job_type:ty),*) -> $job_answer:ty,)*
    ) => {
        /// By default each method of `KeyStore` calls the store through [`around`](Self::around).
        #[async_trait]
        #[expect(missing_docs, reason = "each is named after its method")]
        pub trait Hook: Debug + Send + Sync + 'static {
            fn store(&self) -> &dyn Admin;

            async fn around<T: Send>(
                &self,
                _name: &'static str,
                call: impl Future<Output = Result<T, StoreError>> + Send,
            ) -> Result<T, StoreError> {
                call.await
            }

            $(async fn $call(&self, $($value: $type),*) -> Result<$answer, StoreError> {
                self.around(stringify!($call), self.store().$call($($value),*)).await
            })*

            $(async fn $job(&self, $($job_value: $job_type),*) -> Result<$job_answer, StoreError> {
                self.store().$job($($job_value),*).await
            })*

            async fn ended(&self, claim: &Claim) {
                self.store().ended(claim).await;
            }

            /// By default no start record goes with a claim, so that the hook sees each as a checkpoint.
            fn takes_start_records(&self) -> bool {
                false
            }
        }

        #[async_trait]
        impl<H: Hook> KeyStore for Hooked<H> {
            $(async fn $call(&self, $($value: $type),*) -> Result<$answer, StoreError> {
                self.0.$call($($value),*).await
            })*

            async fn ended(&self, claim: &Claim) {
                self.0.ended(claim).await;
            }

            fn max_recovery_data(&self) -> usize {
                self.0.store().max_recovery_data()
            }

            fn takes_start_records(&self) -> bool {
                self.0.takes_start_records()
            }
        }

        #[async_trait]
        impl<H: Hook> Admin for Hooked<H> {
            $(async fn $admin(&self, $($its_value: $its_type),*) -> Result<$its_answer, StoreError> {
                self.0.store().$admin($($its_value),*).await
            })*

            $(async fn $job(&self, $($job_value: $job_type),*) -> Result<$job_answer, StoreError> {
                self.0.$job($($job_value),*).await
            })*
        }
    };
}

forward! {
    claim(request: &ClaimRequest) -> ClaimOutcome,
    look(request: &ClaimRequest) -> Option<ClaimOutcome>,
    renew(claim: &Claim, lease: Duration) -> (),
    checkpoint(claim: &Claim, point: &RecoveryPoint, repeat: Repeat) -> (),
    complete(claim: &Claim, response: &StoredResponse, retention: Duration) -> (),
    release(claim: &Claim, retention: Duration) -> (),
    key_status(id: &KeyId) -> KeyStatus,
    cancel_key(id: &KeyId, retention: Duration) -> KeyStatus,
    ;
    find(id: &KeyId) -> Option<Record>,
    resolve(seen: &Record, decision: &Decision, decided: &Decided, retention: Duration) -> (),
    decisions(id: &KeyId) -> Vec<LoggedDecision>,
    ;
    stuck(limit: u32) -> Vec<Stuck>,
    sweep(limit: u32) -> u64,
    drop_answers(older_than: Duration, limit: u32) -> u64,
    sweep_decisions(older_than: Duration, limit: u32) -> u64,
    erase_scope(scope: &Scope, dry_run: bool) -> Erased,
    export_rows(table: Table, after: Option<&Row>) -> Vec<Row>,
    import_rows(rows: &[Row]) -> (),
}
