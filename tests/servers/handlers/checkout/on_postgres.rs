//! The example with its two types changed.

use idem::{PostgresStore as Store, testing::PostgresHarness as Keys};
use idem_test_support::postgres;
use sqlx::PgConnection as Connection;

shop_and_tests!();

async fn keys() -> Keys {
    Keys::connect(&postgres().url()).await.unwrap()
}

fn store_of(keys: &Keys) -> Store {
    keys.postgres()
}
