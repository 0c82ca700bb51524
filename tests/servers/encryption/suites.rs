//! The conformance suite and the crash kit with a strict keyring.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use axum::{Router, extract::State, routing::post};
use idem::{
    Effect, Idempotency, Operation, Problem, Reply, Scope, StoredResponse,
    admin::Admin,
    conformance::{Harness, MemoryHarness, PostgresHarness, SqliteHarness},
    encryption::{Encrypted, usage},
    outbox::Message,
    testing::crash_test,
    worker::Worker,
};

use crate::{key_id, keyring};

/// A store of one's own, in the wrapper.
struct Wrapped(MemoryHarness);

#[async_trait]
impl Harness for Wrapped {
    async fn start() -> Self {
        Self(MemoryHarness::start().await)
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(Encrypted::new(self.0.store(), keyring(1).strict()))
    }

    async fn second(&self) -> Arc<dyn Admin> {
        Arc::new(Encrypted::new(self.0.second().await, keyring(1).strict()))
    }

    async fn elapse(&self, by: Duration) {
        self.0.elapse(by).await;
    }
}

idem::conformance::suite!(Wrapped);

macro_rules! survives_each_crash {
    ($name:ident, $kind:ident, $store:ty, $harness:expr) => {
        #[tokio::test]
        async fn $name() {
            let harness = $harness.await.unwrap();
            let faults = crash_test(harness, async |trial| {
                let (store, bank) = (trial.harness().$kind(), trial.provider("bank"));
                sqlx::query("CREATE TABLE orders (charge text)").execute(store.pool()).await?;
                let provider = bank.clone();
                let charge =
                    async move |mut op: Operation, State(store): State<$store>| -> Result<Reply, Problem> {
                        let keyed = Effect::keyed(Duration::from_hours(6));
                        let charge = op
                            .effect("charge", keyed, async |key| Ok(provider.call(key, "5 EUR").await?))
                            .await?;
                        store
                            .step(&mut op, "tell", async |tx| {
                                Ok(tx.emit(Message::json("paid", "5")?).await?.to_string())
                            })
                            .await?;
                        let mut tx = store.begin(op).await?;
                        sqlx::query("INSERT INTO orders VALUES ($1)").bind(&charge).execute(&mut *tx).await?;
                        Ok(tx.complete(StoredResponse::json(201, &charge)?).await?.into())
                    };
                let idem = Idempotency::new(trial.engine(), |_| Scope::new(42).ok()).store_requests();
                let charge = idem.resumable(charge);
                trial.worker(Worker::new(&store).route("POST /", &charge, store.clone()));
                let app = Router::new().route("/", post(charge)).with_state(store.clone());
                let request =
                    http::Request::post("/").header("idempotency-key", "order-1").body(String::new())?;
                assert_eq!(trial.send(&app, &request).await.status(), 201);
                let orders: i64 =
                    sqlx::query_scalar("SELECT count(*) FROM orders").fetch_one(store.pool()).await?;
                assert_eq!((orders, bank.ledger().len()), (1, 1));
                let used = usage(&store).await?.into_iter().map(|it| (it.key_id, it.records, it.messages));
                assert_eq!(used.collect::<Vec<_>>(), [(Some(key_id(1)), 1, 1)]);
                Ok(())
            });
            assert!(faults.await > 20);
        }
    };
}

survives_each_crash!(
    a_charge_survives_each_crash_on_postgres,
    postgres,
    idem::PostgresStore,
    PostgresHarness::connect_encrypted(&idem_test_support::postgres().url(), keyring(1).strict())
);
survives_each_crash!(
    a_charge_survives_each_crash_on_sqlite,
    sqlite,
    idem::SqliteStore,
    SqliteHarness::new_encrypted(keyring(1).strict())
);
