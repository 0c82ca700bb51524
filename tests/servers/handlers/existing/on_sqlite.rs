//! The keys are in one SQLite file, and the tables in another.

use std::sync::Arc;

use idem::{SqliteStore as Store, testing::SqliteHarness as Keys};

shop_and_tests!();

mod results;

type Pool = sqlx::SqlitePool;

async fn keys() -> Keys {
    Keys::new().await.unwrap()
}

fn store_of(keys: &Keys) -> Store {
    keys.sqlite()
}

/// Returns the URLs of the keys and of the tables.
async fn urls(keys: &Keys, folder: &std::path::Path) -> (String, String) {
    (keys.url().to_owned(), format!("sqlite://{}/shop.db?mode=rwc", folder.display()))
}

async fn repository_at(url: &str) -> Arc<dyn Repository> {
    Arc::new(SqliteRepository(Pool::connect(url).await.unwrap()))
}
