//! The harness, and the tests that every store should run. The modules add what the suite cannot check.

mod data_layer;
mod dropped;
mod faults;
mod proxy;
mod server;
mod service;

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use idem::{
    Fingerprint, KeyId, KeyStore as _, Scope,
    admin::Admin,
    conformance::{self, Harness},
    store::{Claim, ClaimOutcome, ClaimRequest},
};
use sqlx::{MySqlConnection, mysql::MySqlConnectOptions};

use crate::MySqlStore;
use server::Database;

const CONNECTIONS: u32 = 10;
const HOUR: Duration = Duration::from_hours(1);

/// What the stores of one harness add to the server's clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Elapsed(Arc<Mutex<Duration>>);

impl Elapsed {
    pub(crate) fn get(&self) -> Duration {
        *self.0.lock().unwrap()
    }
}

struct MySqlHarness {
    store: MySqlStore,
    database: Database,
}

impl MySqlHarness {
    /// Another store with the same clock, and with a pool of its own.
    async fn connect(&self, options: MySqlConnectOptions, connections: u32) -> MySqlStore {
        let store = MySqlStore::connect(options, connections).await.unwrap();
        MySqlStore { elapsed: self.store.elapsed.clone(), ..store }
    }
}

#[async_trait]
impl Harness for MySqlHarness {
    async fn start() -> Self {
        let database = Database::create().await;
        let store = MySqlStore::connect(database.options(), CONNECTIONS).await.unwrap();
        store.migrate().await.unwrap();
        Self { store, database }
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.store.clone())
    }

    async fn second(&self) -> Arc<dyn Admin> {
        Arc::new(self.connect(self.database.options(), CONNECTIONS).await)
    }

    async fn elapse(&self, by: Duration) {
        *self.store.elapsed.0.lock().unwrap() += by;
    }

    fn has_real_clock(&self) -> bool {
        true
    }

    async fn corrupt_record(&self, id: &KeyId) -> bool {
        let cut = async |connection: &mut MySqlConnection| {
            let query =
                sqlx::query("UPDATE idem_keys SET record = LEFT(record, 3) WHERE scope = ? AND idem_key = ?")
                    .bind(id.scope().as_str().as_bytes())
                    .bind(id.key().as_str().as_bytes());
            Ok(query.execute(connection).await?.rows_affected())
        };
        assert_eq!(self.store.pool.call("corrupt_record", cut).await.unwrap(), 1);
        true
    }
}

mod suite {
    idem::conformance::suite!(super::MySqlHarness);
}

#[test]
#[ignore = "a measurement"]
fn benchmark() {
    conformance::benchmark::run::<MySqlHarness>();
}

/// A claim whose lease and retention are an hour each.
fn request(key: &str) -> ClaimRequest {
    let id = KeyId::new(Scope::new("ann").unwrap(), key.parse().unwrap());
    ClaimRequest::new(id, Fingerprint::of("charge").finish(), HOUR, HOUR).unwrap()
}

async fn take(store: &MySqlStore, request: &ClaimRequest) -> Claim {
    match store.claim(request).await.unwrap() {
        ClaimOutcome::Claimed(claim) => claim,
        other => panic!("the key is not free: {other:?}"),
    }
}
