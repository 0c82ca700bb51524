//! A crash test with a user's harness is as strong as with ours, or says what it leaves out.

use std::{env, sync::Arc, time::Duration};

use idem_conformance::{
    Harness, MemoryHarness, async_trait,
    testing::{Tables, crash_test},
};
use idem_core::{Job, admin::Admin};

use crate::rig::{ORDER, Rig};

/// A harness with the hooks that are named in `hooks`.
struct Own {
    rig: Rig,
    hooks: String,
}

#[async_trait]
impl Harness for Own {
    async fn start() -> Self {
        Self { rig: Rig::new().await, hooks: env::var("IDEM_TEST_HOOKS").unwrap() }
    }

    fn store(&self) -> Arc<dyn Admin> {
        self.rig.harness.store()
    }

    async fn second(&self) -> Arc<dyn Admin> {
        self.store()
    }

    fn has_tables(&self) -> bool {
        self.hooks != "has no rows"
    }

    fn tables(&self) -> Option<Tables> {
        self.rig.harness.tables().filter(|_| self.hooks.contains("tables"))
    }

    async fn fail_writes(&self, table: &str, fails: bool) -> bool {
        self.hooks.contains("fail_writes") && self.rig.harness.fail_writes(table, fails).await
    }

    async fn elapse(&self, by: Duration) {
        self.rig.harness.elapse(by).await;
    }
}

#[tokio::test]
#[ignore = "the next test runs it in a process whose standard error it reads"]
async fn a_job_ignores_a_failed_insert() {
    crash_test(Own::start().await, async |trial| {
        let rig = &trial.harness().rig;
        let store = rig.store.clone();
        let job = Job::new(&trial.engine(), "order", async move |op, _: u32| {
            let mut tx = store.begin(op).await?;
            drop(sqlx::query(ORDER).execute(&mut *tx).await);
            Ok(tx.finish(()).await?)
        });
        trial.run(|| job.run(1, 1)).await?;
        assert_eq!(rig.count("orders").await, 1);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn the_hooks_find_an_ignored_error_and_a_missing_hook_is_named_once() {
    let rig = Rig::new().await;
    for (hooks, passes, skips, words) in [
        ("tables fail_writes", false, 0, "a write of the handler to `orders` failed"),
        ("tables", true, 1, "`Harness::fail_writes`"),
        ("none", true, 1, "`Harness::tables`"),
        ("has no rows", true, 0, ""),
    ] {
        let mut process = rig.process("suite::crash_hooks::a_job_ignores_a_failed_insert");
        let output = process.env("IDEM_TEST_HOOKS", hooks).output().await.unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        let seen = (output.status.success(), said.matches("crash_test: skipped").count());
        assert!(seen == (passes, skips) && said.contains(words), "{hooks}: {said}");
    }
    assert!(!MemoryHarness::start().await.has_tables());
}
