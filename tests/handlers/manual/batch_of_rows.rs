//! The guide's batch of rows. A list that is only recorded is paid again by the next batch.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use idem::{prelude::*, testing::Harness};

/// It pays once for each key. It refuses the payee `closed`, and `failing` times out while it is down.
#[derive(Clone, Default)]
struct Bank {
    paid: Arc<Mutex<BTreeMap<String, String>>>,
    is_down: Arc<Mutex<bool>>,
}

impl Bank {
    #[expect(clippy::unused_async, reason = "it stands for a call")]
    async fn pay(&self, payee: &str, _cents: i64, key: &ProviderKey) -> Result<Option<String>, Fault> {
        match payee {
            "closed" => return Ok(None),
            "failing" if *self.is_down.lock().unwrap() => return Err(Fault::unknown("504")),
            _ => self.paid.lock().unwrap().insert(key.hex(), payee.to_owned()),
        };
        Ok(Some(format!("po_{}", key.hex())))
    }

    fn payouts(&self) -> usize {
        self.paid.lock().unwrap().len()
    }
}

mod on_sqlite {
    use idem::testing::SqliteHarness;

    use super::*;

    type Store = SqliteStore;

    async fn store() -> (Store, impl Harness) {
        let harness = SqliteHarness::start().await;
        (harness.sqlite(), harness)
    }

    include!("batch_of_rows/job.rs");
    include!("batch_of_rows/nights.rs");
}

mod on_postgres {
    use super::*;

    type Store = PostgresStore;

    async fn store() -> (Store, impl Harness) {
        let harness = crate::rig::postgres().await;
        (harness.postgres(), harness)
    }

    include!("batch_of_rows/job.rs");
    include!("batch_of_rows/nights.rs");
}
