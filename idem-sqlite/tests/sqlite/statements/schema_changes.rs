//! sqlx keeps the columns of a cached statement. With an added column its thread panics, and the result
//! looks empty. With a dropped one, a name leads to the wrong value.

use sqlx::{Connection as _, Row as _, SqliteConnection};

use super::{LIMIT, Shop, not_found};
use crate::rig::answer;

const READS: [&str; 2] = ["SELECT * FROM carts WHERE id = 1", "UPDATE carts SET id = 1 RETURNING *"];
const CHANGES: [&str; 3] = [
    "ALTER TABLE carts ADD COLUMN coupon TEXT",
    "ALTER TABLE carts DROP COLUMN note",
    "ALTER TABLE carts ADD gift",
];

async fn has_book(connection: &mut SqliteConnection, sql: &'static str) -> sqlx::Result<bool> {
    let cart = sqlx::query(sql).fetch_optional(connection).await?;
    Ok(cart.is_some_and(|cart| cart.get::<Option<&str>, _>("item") == Some("a book")))
}

#[tokio::test]
async fn the_transaction_of_begin_finds_its_row() {
    for sql in READS {
        let shop = Shop::new().await;
        for change in ["SELECT 1"].into_iter().chain(CHANGES) {
            shop.rig.sql(change).await;
            let status = shop.request(change, async move |store, op| {
                let mut tx = store.begin(op).await?;
                if !has_book(&mut tx, sql).await? {
                    return Ok(not_found());
                }
                Ok(tx.complete(answer()).await?.into())
            });
            assert_eq!(status.await, Ok(201), "{sql} after {change}");
        }
    }
}

#[tokio::test]
async fn a_step_finds_its_row() {
    for sql in READS {
        let shop = Shop::new().await;
        for change in ["SELECT 1"].into_iter().chain(CHANGES) {
            shop.rig.sql(change).await;
            let status = shop.request(change, async move |store, mut op| {
                let is_found = store.step(&mut op, "look", async |tx| Ok(has_book(tx, sql).await?)).await?;
                Ok(if is_found { answer().into() } else { not_found() })
            });
            assert_eq!(status.await, Ok(201), "{sql} after {change}");
        }
    }
}

/// Without a cached statement, SQLite would still prepare the new one for the schema that it has loaded.
#[tokio::test]
async fn a_connection_of_the_pool_finds_its_row() {
    for (first, later) in [(READS[0], READS[0]), (READS[1], READS[1]), (READS[0], READS[1])] {
        let shop = Shop::new().await;
        let store = shop.rig.another(LIMIT).await;
        let read = async |sql| {
            let mut connection = store.pool().acquire().await.unwrap();
            let is_found = has_book(&mut connection, sql).await.unwrap();
            connection.return_to_pool().await;
            is_found
        };
        assert!(read(first).await);
        for change in CHANGES {
            shop.rig.sql(change).await;
            assert!(read(later).await, "{later} after {change}");
        }
        assert_eq!(store.pool().size(), 1, "one connection has served all reads");
    }
}

#[tokio::test]
async fn statements_stay_cached_while_the_schema_stays() {
    let shop = Shop::new().await;
    let store = shop.rig.another(LIMIT).await;
    // The first time that the pool lends a connection again, it learns the version.
    for round in 0..4 {
        let mut connection = store.pool().acquire().await.unwrap();
        let before = connection.cached_statements_size();
        assert!(has_book(&mut connection, READS[0]).await.unwrap());
        connection.ping().await.unwrap();
        assert!(round < 2 || connection.cached_statements_size() == before && before > 0);
        connection.return_to_pool().await;
    }
    for (key, is_cached) in [("first", false), ("second", true)] {
        let status = shop.request(key, async move |store, op| {
            let mut tx = store.begin(op).await?;
            tx.ping().await?;
            let before = tx.cached_statements_size();
            has_book(&mut tx, READS[0]).await?;
            tx.ping().await?;
            assert_eq!(tx.cached_statements_size() == before, is_cached);
            Ok(tx.complete(answer()).await?.into())
        });
        assert_eq!(status.await, Ok(201));
    }
}

#[tokio::test]
async fn a_migration_can_set_temp_store_on_a_connection_that_was_lent_before() {
    let shop = Shop::new().await;
    let store = shop.rig.another(LIMIT).await;
    for _ in 0..2 {
        store.pool().acquire().await.unwrap().return_to_pool().await;
    }
    let mut tx = store.pool().begin().await.unwrap();
    sqlx::raw_sql("PRAGMA temp_store = MEMORY; CREATE TABLE gifts (id)").execute(&mut *tx).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(store.pool().size(), 1, "one connection has served all statements");
}
