//! The batch of rows that the documentation of `Operation::effects` describes.
//!
//! A list that is only recorded is paid again by the next batch.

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
    #[expect(clippy::unused_async_trait_impl, reason = "as users write it")]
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

    const CLAIM: &str = "UPDATE payouts SET state = 'claimed'
        WHERE id IN (SELECT id FROM payouts WHERE state = 'due' LIMIT 1000)
        RETURNING id, payee, cents";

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

    /// The outer condition skips a row that another batch has claimed meanwhile. `IN` could compare each due
    /// row with a thousand others.
    const CLAIM: &str = "UPDATE payouts SET state = 'claimed'
        WHERE state = 'due' AND id = ANY (ARRAY(SELECT id FROM payouts WHERE state = 'due' LIMIT 1000))
        RETURNING id, payee, cents";

    #[tokio::test]
    async fn with_old_statistics_a_claim_reads_each_due_row_about_once() {
        let (store, _harness) = store().await;
        let app = app_with(store, []).await;
        let rows = "ALTER TABLE payouts SET (autovacuum_enabled = off); CREATE INDEX ON payouts (state);
            INSERT INTO payouts SELECT n, 'ann', 500, 'paid' FROM generate_series(1, 20000) n; ANALYZE payouts;
            INSERT INTO payouts SELECT n, 'ann', 500, 'due' FROM generate_series(20001, 30000) n";
        sqlx::raw_sql(rows).execute(app.store.pool()).await.unwrap();
        let plan = sqlx::query_scalar(sqlx::AssertSqlSafe(format!("EXPLAIN ANALYZE {CLAIM}")));
        let plan: Vec<String> = plan.fetch_all(app.store.pool()).await.unwrap();
        let removed = plan.iter().filter(|line| line.contains("Rows Removed"));
        let removed: u64 = removed.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum();
        assert!(removed <= 30_000, "{plan:#?}");
    }

    async fn store() -> (Store, impl Harness) {
        let harness = crate::rig::postgres().await;
        (harness.postgres(), harness)
    }

    include!("batch_of_rows/job.rs");
    include!("batch_of_rows/nights.rs");
}
