//! Code with a write set moves between Postgres and SQLite by the type of its store.

#![expect(clippy::duplicate_mod, reason = "the same tests on two stores, which share no trait")]

mod postgres {
    use idem::{PostgresStore as Store, testing::PostgresHarness as Harness};

    mod portable;
    mod protocol;

    async fn harness() -> Harness {
        Harness::connect(&idem_test_support::postgres().url()).await.unwrap()
    }

    fn store_of(harness: &Harness) -> Store {
        harness.postgres()
    }
}

#[path = "postgres"]
mod sqlite {
    use idem::{SqliteStore as Store, testing::SqliteHarness as Harness};

    mod portable;

    async fn harness() -> Harness {
        Harness::new().await.unwrap()
    }

    fn store_of(harness: &Harness) -> Store {
        harness.sqlite()
    }
}
