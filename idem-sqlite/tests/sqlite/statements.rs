//! A statement of a handler that goes wrong costs its own request a retry, and nothing else.

mod dying_thread;
mod migrations;
mod runaway;
mod schema_changes;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use idem_core::{
    BoxError, Effect, Engine, Fingerprint, Operation, Policy, StoredResponse,
    engine::{Answer, Ending, RunError},
    error::ErrorKind,
};
use idem_sqlite::SqliteStore;
use tokio::time::timeout;

use crate::rig::{HOUR, ORDER, Rig, answer, id};

/// The limit for what has to happen at all. It is not a measurement.
const LIMIT: Duration = Duration::from_mins(1);

struct Shop {
    rig: Rig,
    charges: Arc<AtomicU32>,
}

impl Shop {
    async fn new() -> Self {
        let rig = Rig::new().await;
        rig.sql("CREATE TABLE carts (id INTEGER PRIMARY KEY, note TEXT, item TEXT)").await;
        rig.sql("INSERT INTO carts VALUES (1, 'a note', 'a book')").await;
        Self { rig, charges: Arc::default() }
    }

    /// Charges, and then runs `work`. Returns the status that is stored, or the kind of the engine's error.
    async fn request<F>(
        &self,
        key: &str,
        work: impl FnOnce(SqliteStore, Operation) -> F + Send + 'static,
    ) -> Result<u16, ErrorKind>
    where
        F: Future<Output = Result<Ending, BoxError>> + Send + 'static,
    {
        let store = self.rig.store.clone();
        let charges = Arc::clone(&self.charges);
        let handler = async move |mut op: Operation| {
            let charge = async move |_| Ok(charges.fetch_add(1, Ordering::Relaxed));
            op.effect("charge", Effect::keyed(HOUR), charge).await?;
            work(store, op).await
        };
        let engine = Engine::new(self.rig.store.clone());
        let policy = Policy::default().settle_within(LIMIT);
        let running = engine.run(id(key), Fingerprint::of("test").finish(), &policy, handler);
        match timeout(LIMIT, running).await.unwrap() {
            Ok(Answer::Executed(response) | Answer::Replayed(response)) => Ok(response.status()),
            Err(RunError::Engine(error)) => Err(error.kind()),
            Err(RunError::Work(error)) => Err(error.downcast::<idem_core::Error>().unwrap().kind()),
            other => panic!("{other:?}"),
        }
    }

    /// Sends a request whose handler books its order.
    async fn order(&self, key: &str) -> Result<u16, ErrorKind> {
        self.request(key, async |store, op| {
            let mut tx = store.begin(op).await?;
            sqlx::query(ORDER).execute(&mut *tx).await?;
            Ok(tx.complete(answer()).await?.into())
        })
        .await
    }

    fn charges(&self) -> u32 {
        self.charges.load(Ordering::Relaxed)
    }
}

fn not_found() -> Ending {
    StoredResponse::new(404, "no such cart").unwrap().into()
}
