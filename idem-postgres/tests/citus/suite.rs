//! Every published suite. By scope the first store groups all that it can, and the second one sends single calls.

#[path = "../postgres/suite/messages.rs"]
mod messages;
#[path = "../postgres/transactions/suite/plays.rs"]
mod plays;

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, OnceLock},
    time::Duration,
};

use idem_conformance::{
    Harness, async_trait, cases, inbox, jobs, lifecycle, lifecycle_messages, linear, listing, lockstep,
    outbox, run_case, search, transactions,
};
use idem_core::admin::{Admin, Search};
use idem_postgres::PostgresStore;
use idem_test_support::rounds;
use sqlx::PgPool;

use crate::rig::{Rig, by};

/// The cases take turns on one set of tables, since distributing takes longer than most of them.
static SCHEMA: OnceLock<String> = OnceLock::new();

#[test]
fn every_promise_holds() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let owner = runtime.block_on(Rig::new(by()));
    SCHEMA.set(owner.schema.clone()).unwrap();
    let store: Vec<_> = cases().iter().map(|case| (case.name, case.promise)).collect();
    let failed = [
        failures(transactions::CASES, transactions::run_case::<Rig>),
        failures(outbox::CASES, outbox::run_case::<Rig>),
        failures(jobs::CASES, jobs::run_case::<Rig>),
        failures(inbox::CASES, inbox::run_case::<Rig>),
        failures(search::CASES, search::run_case::<Rig>),
        failures(listing::CASES, listing::run_case::<Rig>),
        failures(lifecycle::CASES, lifecycle::run_case::<Rig>),
        failures(lifecycle_messages::CASES, lifecycle_messages::run_case::<Rig>),
        failures(&store, run_case::<Rig>),
    ];
    assert_eq!(failed.concat(), [""; 0]);
    println!("{}\n{}", lockstep::run::<Rig>(rounds(5, 10), 40), linear::run::<Rig>(rounds(10, 20)));
}

#[expect(clippy::print_stdout, reason = "the counts are part of the report")]
fn failures(cases: &[(&'static str, &str)], run: impl AsyncFn(&'static str)) -> Vec<&'static str> {
    let fails = |name: &&'static str| {
        catch_unwind(AssertUnwindSafe(|| idem_conformance::__run_alone(run(name)))).is_err()
    };
    let failed: Vec<_> =
        cases.iter().map(|(name, _)| *name).inspect(|name| println!("{name}")).filter(fails).collect();
    println!("{} of {} promises hold", cases.len() - failed.len(), cases.len());
    failed
}

#[async_trait]
impl Harness for Rig {
    async fn start() -> Self {
        let rig = Self::sharing(SCHEMA.get().unwrap()).await.emptied().await;
        rig.store.always_group();
        rig
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.store.clone())
    }

    async fn second(&self) -> Arc<dyn Admin> {
        Arc::new(self.another(self.settings.clone()).await)
    }

    async fn emptied(self) -> Self {
        let deletes = ["", "_part", "_decision", "_inbox", "_outbox"]
            .map(|it| format!("DELETE FROM idempotency_key{it};"));
        self.sql(&(deletes.concat() + "DELETE FROM orders")).await;
        self
    }

    fn most_rounds() -> usize {
        idem_test_support::race_rounds()
    }

    fn job_store(&self) -> Option<Arc<dyn Search>> {
        Some(Arc::new(self.store.clone()))
    }

    fn has_real_clock(&self) -> bool {
        true
    }

    async fn elapse(&self, by: Duration) {
        idem_test_support::elapse_all(&self.direct, "idempotency_key", by).await;
    }
}

type Host = Rig;

impl Host {
    /// The statements of the twists are written for local tables.
    const TWISTS: bool = false;

    fn postgres(&self) -> &PostgresStore {
        &self.store
    }

    fn direct(&self) -> &PgPool {
        &self.direct
    }
}
