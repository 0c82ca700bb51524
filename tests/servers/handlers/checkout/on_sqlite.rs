//! The example as it stands.

use idem::{SqliteStore as Store, testing::SqliteHarness as Keys};
use sqlx::SqliteConnection as Connection;

shop_and_tests!();

async fn keys() -> Keys {
    Keys::new().await.unwrap()
}

fn store_of(keys: &Keys) -> Store {
    keys.sqlite()
}
