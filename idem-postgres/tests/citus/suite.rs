//! Every published suite. By scope the first store groups all that it can, and the second one sends single calls.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, OnceLock},
    time::Duration,
};

use idem_conformance::{
    Harness, async_trait, cases,
    inbox::{self, InboxHarness},
    linear, lockstep,
    outbox::{self, OutboxHarness},
    run_case,
    search::{self, SearchHarness},
    transactions::{self, Play, Transactions, Written},
};
use idem_core::{
    BoxError, Error, Operation,
    admin::{Admin, Search},
    engine::Completed,
    error::{StoreError, StoreErrorKind},
};
use idem_postgres::{Message, MessageId, PostgresStore};
use idem_test_support::{Fault, rounds};
use uuid::Uuid;

use crate::rig::{ORDER, Rig, by, message};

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
        failures(inbox::CASES, inbox::run_case::<Rig>),
        failures(search::CASES, search::run_case::<Rig>),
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

    async fn elapse(&self, by: Duration) {
        idem_test_support::elapse_all(&self.direct, "idempotency_key", by).await;
    }
}

#[async_trait]
impl Transactions for Rig {
    async fn tx(&self, operation: Operation, play: Play) -> Result<Completed, Error> {
        let mut tx = self.store.begin(operation).await?;
        play.meanwhile.await;
        sqlx::query(ORDER).execute(&mut *tx).await.unwrap();
        play.emitted.tell(&tx.emit(message()).await?);
        if play.gives_up {
            return Err(StoreError::new(StoreErrorKind::Unavailable, "tx").into());
        }
        tx.complete(Play::answer()).await
    }

    async fn step(&self, operation: &mut Operation, name: &'static str, play: Play) -> Result<u64, Error> {
        let step = self.store.step(operation, name, async |tx| {
            play.meanwhile.await;
            sqlx::query(ORDER).execute(&mut **tx).await?;
            play.emitted.tell(&tx.emit(message()).await?);
            let rows: i64 = sqlx::query_scalar("SELECT count(*) FROM orders").fetch_one(&mut **tx).await?;
            if play.gives_up { Err(BoxError::from("given up")) } else { Ok(rows.unsigned_abs()) }
        });
        step.await
    }

    async fn written(&self) -> Written {
        let ids = sqlx::query_scalar("SELECT id FROM idempotency_key_outbox ORDER BY seq");
        let ids: Vec<Uuid> = ids.fetch_all(&self.direct).await.unwrap();
        let messages = ids.into_iter().map(|id| MessageId::from(id).to_string()).collect();
        Written { rows: self.count("orders").await.unsigned_abs(), messages }
    }

    async fn lose_commit(&self, happens: bool) {
        drop(
            self.proxy
                .next(|sql| sql == "COMMIT", if happens { Fault::LoseReply } else { Fault::LoseRequest }),
        );
    }
}

#[async_trait]
impl OutboxHarness for Rig {
    type Store = PostgresStore;

    fn outbox_store(&self) -> PostgresStore {
        self.store.clone()
    }

    async fn add(&self, messages: Vec<Message>, commits: bool) -> Vec<MessageId> {
        let mut tx = self.direct.begin().await.unwrap();
        let ids = self.store.outbox().add_all(&mut tx, messages).await.unwrap();
        if commits {
            self.store.commit(tx).await.unwrap();
        }
        ids
    }
}

#[async_trait]
impl InboxHarness for Rig {
    async fn deliver(&self, consumer: &str, events: &[&str], commits: bool) -> Result<Vec<bool>, Error> {
        let mut tx = self.direct.begin().await.unwrap();
        let new = self.store.inbox().once_each(&mut tx, consumer, events).await;
        if commits {
            tx.commit().await.unwrap();
        }
        new
    }
}

impl SearchHarness for Rig {
    fn search_store(&self) -> Arc<dyn Search> {
        Arc::new(self.store.clone())
    }
}
