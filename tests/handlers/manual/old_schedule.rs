//! The schedule of 0.1.6, which moved a job by a cancel: its faults, and the changelog's two ways out.

#![expect(clippy::duplicate_mod, reason = "the same files run on both stores")]

#[path = "old_schedule"]
mod on_sqlite {
    mod corrected;
    mod moves;
    mod released;
    mod shop;
    mod switch;

    use idem::{SqliteStore as Store, testing::SqliteHarness as StoreHarness};

    async fn open_store() -> (Store, StoreHarness) {
        let harness = StoreHarness::new().await.unwrap();
        (harness.sqlite(), harness)
    }
}

#[path = "old_schedule"]
mod on_postgres {
    mod corrected;
    mod moves;
    mod released;
    mod shop;

    use idem::{PostgresStore as Store, testing::PostgresHarness as StoreHarness};

    async fn open_store() -> (Store, StoreHarness) {
        let harness = crate::rig::postgres().await;
        (harness.postgres(), harness)
    }
}
