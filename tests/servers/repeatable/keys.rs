//! The stores on which each test runs.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use idem::{
    KeyId, Scope,
    admin::Admin,
    conformance::{Harness, MemoryHarness, PostgresHarness, RedisHarness, SqliteHarness},
    encryption::Keyring,
    store::Record,
    worker::{Report, Worker},
};
use idem_console::Desk;
use idem_test_support::{postgres, redis};

use crate::server::Front;

/// Makes a test for each store of each `async fn NAME(keys: Keys)` in the list.
macro_rules! on_each_store {
    ($($name:ident)+) => {$(
        mod $name {
            $crate::keys::on_each_store!($name: on_memory on_sqlite on_postgres behind_redis encrypted);
        }
    )+};
    ($name:ident: $($store:ident)+) => {$(
        #[tokio::test]
        async fn $store() {
            super::$name($crate::keys::Keys::$store().await).await;
        }
    )+};
}
pub(crate) use on_each_store;

/// So long that no lease ends before the test moves the time.
pub(crate) const LEASE: Duration = Duration::from_mins(10);
pub(crate) const DAY: Duration = Duration::from_hours(24);

type Elapse = Box<dyn Fn(Duration) -> BoxFuture<'static, ()> + Send + Sync>;

pub(crate) struct Keys {
    pub(crate) store: Arc<dyn Admin>,
    /// The console cannot read the memory store.
    pub(crate) desk: Option<Desk>,
    elapse: Elapse,
}

impl Keys {
    pub(crate) async fn on_memory() -> Self {
        Self::of(MemoryHarness::start().await, None)
    }

    pub(crate) async fn on_sqlite() -> Self {
        let harness = SqliteHarness::start().await;
        let desk = Desk::new(harness.sqlite());
        Self::of(harness, Some(desk))
    }

    pub(crate) async fn encrypted() -> Self {
        let harness = SqliteHarness::new_encrypted(Keyring::new(&[7; 32]).unwrap()).await.unwrap();
        let desk = Desk::new(harness.sqlite());
        Self::of(harness, Some(desk))
    }

    pub(crate) async fn on_postgres() -> Self {
        let harness = PostgresHarness::connect(&postgres().url()).await.unwrap();
        let desk = Desk::new(harness.postgres());
        Self::of(harness, Some(desk))
    }

    pub(crate) async fn behind_redis() -> Self {
        let inner = PostgresHarness::connect(&postgres().url()).await.unwrap();
        let desk = Desk::new(inner.postgres());
        Self::of(RedisHarness::connect(&redis().url(), inner).await.unwrap(), Some(desk))
    }

    fn of(harness: impl Harness, desk: Option<Desk>) -> Self {
        let store = harness.store();
        let harness = Arc::new(harness);
        let elapse: Elapse = Box::new(move |by| {
            let harness = Arc::clone(&harness);
            Box::pin(async move { harness.elapse(by).await })
        });
        Self { store, desk, elapse }
    }

    pub(crate) async fn elapse(&self, by: Duration) {
        (self.elapse)(by).await;
    }

    /// Moves the time past the end of each lease and past the worker's grace.
    pub(crate) async fn end_leases(&self) {
        self.elapse(LEASE + 2 * Worker::GRACE).await;
    }

    /// Makes a pass of a worker that knows no route.
    pub(crate) async fn work(&self) -> Report {
        Worker::new(&self.store).pass().await.unwrap()
    }

    pub(crate) async fn record(&self, front: Front, key: &str) -> Option<Record> {
        self.store.find(&id(front, key)).await.unwrap()
    }

    /// Returns the number of operations that the alerts and `idem --check --overdue` count.
    pub(crate) async fn waiting(&self) -> usize {
        self.store.stuck(100).await.unwrap().len()
    }
}

/// Each front has an account of its own.
pub(crate) fn id(front: Front, key: &str) -> KeyId {
    KeyId::new(Scope::new(front.account()).unwrap(), key.parse().unwrap())
}
