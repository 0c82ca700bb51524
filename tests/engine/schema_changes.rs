//! sqlx keeps the columns of a cached statement, so after a migration a read on SQLite could look empty.

use idem::{SqliteStore, testing::SqliteHarness};
use sqlx::Row as _;

/// Reads through two connections of the pool, which it holds at the same time.
async fn payments_seen(store: &SqliteStore) -> Vec<Option<String>> {
    let first = store.pool().acquire().await.expect("a connection");
    let second = store.pool().acquire().await.expect("a connection");
    let mut seen = Vec::new();
    for mut connection in [first, second] {
        let row = sqlx::query("SELECT * FROM ledger").fetch_optional(&mut *connection).await;
        seen.push(row.expect("it can be read").map(|row| row.get("payment")));
        connection.return_to_pool().await;
    }
    seen
}

#[tokio::test]
async fn each_connection_of_the_pool_finds_its_row_after_a_migration() {
    let harness = SqliteHarness::new().await.expect("a file");
    let migrator = harness.sqlite();
    let store = SqliteStore::connect(harness.url()).await.expect("the same file");
    for change in [
        "CREATE TABLE ledger (note TEXT, payment TEXT); INSERT INTO ledger VALUES ('a note', 'order 7')",
        "ALTER TABLE ledger ADD COLUMN coupon TEXT",
        "ALTER TABLE ledger DROP COLUMN note",
    ] {
        sqlx::raw_sql(change).execute(migrator.pool()).await.expect("a valid change");
        assert_eq!(payments_seen(&store).await, vec![Some("order 7".to_owned()); 2], "after {change}");
    }
    assert_eq!(store.pool().size(), 2, "the same connections have served all reads");
}
