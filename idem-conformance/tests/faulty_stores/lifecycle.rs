//! Each case of `lifecycle!` rejects a store with the defect that it is about.

use std::{
    panic::catch_unwind,
    sync::{Arc, Mutex},
    time::Duration,
};

use idem_conformance::{Harness, MemoryHarness, async_trait, lifecycle};
use idem_core::{
    KeyId, KeyStatus, Scope,
    admin::{
        Admin, Erased,
        copy::{Row, Table},
    },
    error::StoreError,
    store::{Record, RepeatUntil},
};
use idem_test_helpers::{Hook, Hooked};

/// The case that has to reject the store.
static DEFECT: Mutex<&str> = Mutex::new("");

fn is(case: &str) -> bool {
    *DEFECT.lock().unwrap() == case
}

#[derive(Debug)]
struct Wrong(Arc<dyn Admin>);

#[async_trait]
impl Hook for Wrong {
    fn store(&self) -> &dyn Admin {
        &*self.0
    }

    async fn key_status(&self, id: &KeyId) -> Result<KeyStatus, StoreError> {
        let status = self.0.key_status(id).await?;
        Ok(if is("status_tells_every_state") && status == KeyStatus::Expired {
            KeyStatus::Unknown
        } else {
            status
        })
    }

    async fn cancel_key(&self, id: &KeyId, retention: Duration) -> Result<KeyStatus, StoreError> {
        let seen = self.0.key_status(id).await?;
        if is("cancel_or_claim_wins") && seen == KeyStatus::Unknown {
            // It answers from its read, whatever its write finds.
            tokio::task::yield_now().await;
            return self.0.cancel_key(id, retention).await.map(|_| KeyStatus::Cancelled);
        }
        if is("cancel_leaves_what_was_done") && seen == KeyStatus::Expired {
            self.0.sweep(1000).await?;
        }
        self.0.cancel_key(id, retention / if is("cancel_stops_every_request") { 2 } else { 1 }).await
    }

    async fn drop_answers(&self, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        self.0
            .drop_answers(
                if is("old_answers_become_tombstones") { Duration::ZERO } else { older_than },
                limit,
            )
            .await
    }

    async fn sweep_decisions(&self, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        self.0.sweep_decisions(older_than, if is("old_decisions_are_swept") { u32::MAX } else { limit }).await
    }

    async fn erase_scope(&self, scope: &Scope, dry_run: bool) -> Result<Erased, StoreError> {
        if is("erase_takes_one_scope") && !dry_run {
            // It takes the scope for a prefix.
            self.0.erase_scope(&Scope::new(scope.as_str().repeat(2)).unwrap(), false).await?;
        }
        if is("erase_reaches_every_page") && !dry_run {
            let erased = self.0.erase_scope(scope, true).await?;
            return self.0.drop_answers(Duration::ZERO, 1000).await.map(|_| erased);
        }
        self.0.erase_scope(scope, dry_run).await
    }

    async fn export_rows(&self, table: Table, after: Option<&Row>) -> Result<Vec<Row>, StoreError> {
        let rows = self.0.export_rows(table, after).await?.into_iter().map(|row| match row {
            Row::Record(it) if is("copy_keeps_every_state") => {
                Row::Record(Record { repeat_until: RepeatUntil::Always, ..*it }.into())
            }
            row => row,
        });
        Ok(rows.collect())
    }

    async fn import_rows(&self, rows: &[Row]) -> Result<(), StoreError> {
        if is("copy_overwrites_nothing") && matches!(rows, [Row::Decisions(..)]) {
            self.0.sweep_decisions(Duration::ZERO, 1000).await?;
        }
        self.0.import_rows(rows).await
    }
}

struct Defective(MemoryHarness);

#[async_trait]
impl Harness for Defective {
    async fn start() -> Self {
        Self(MemoryHarness::start().await)
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(Hooked(Wrong(self.0.store())))
    }

    async fn second(&self) -> Arc<dyn Admin> {
        self.store()
    }

    async fn elapse(&self, by: Duration) {
        self.0.elapse(by).await;
    }
}

#[test]
fn each_case_of_the_lifecycle_rejects_its_defect() {
    for (case, _) in lifecycle::CASES {
        let passes = |defect| {
            *DEFECT.lock().unwrap() = defect;
            catch_unwind(|| idem_conformance::__run_alone(lifecycle::run_case::<Defective>(case))).is_ok()
        };
        assert_eq!((passes(""), passes(case)), (true, false), "{case}");
    }
}
