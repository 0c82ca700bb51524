//! After an erase, no marker of the scope is left in the SQLite files or in a dump of Postgres.

use std::{fs, path::Path, process::Command};

use futures_util::{StreamExt as _, stream};
use idem::{
    PostgresStore,
    admin::{
        Admin,
        copy::{Row, Table},
    },
    conformance::SqliteHarness,
};
use idem_test_kit::TestStore;
use idem_test_support::rounds;

use crate::{
    id, rows,
    shop::{self, Kind},
};

const GONE: &str = "erased-person";
const STAYS: &str = "other-person";
const FIELDS: [&str; 14] = [
    "answer",
    "header",
    "result",
    "reference",
    "error",
    "part",
    "route",
    "request",
    "by",
    "reason",
    "decided answer",
    "payload",
    "message header",
    "order key",
];

/// Mixes the orders of both scopes, so that they share pages and move between them.
async fn fill(store: &impl TestStore) {
    let orders = (0..rounds(600, 3000)).flat_map(|number| [("gone", number, GONE), ("stays", number, STAYS)]);
    let order = |(scope, number, marker)| async move {
        let id = id(scope, number * 7919 % 10_007);
        drop(shop::order(store, id, shop::kind(number), marker).await);
    };
    stream::iter(orders).for_each_concurrent(8, order).await;
}

/// All rows without a marker of the erased scope, and without its key.
#[expect(clippy::wildcard_enum_match_arm, reason = "the enum of rows is open")]
async fn others(store: &dyn Admin) -> Vec<Row> {
    let mut all = Vec::new();
    for table in [Table::Records, Table::Decisions, Table::Outbox] {
        all.extend(rows(store, table).await.into_iter().filter(|row| match row {
            Row::Message(it) => it.order_key.as_ref().is_some_and(|key| key.starts_with(STAYS)),
            _ => row.key().0 == "stays",
        }));
    }
    all
}

fn found(bytes: &[u8], text: &str) -> usize {
    String::from_utf8_lossy(bytes).matches(text).count()
}

async fn erase(store: &dyn Admin, content: impl Fn() -> Vec<u8>) {
    let (before, stored) = (others(store).await, content());
    for field in FIELDS {
        assert!(found(&stored, &format!("{GONE} {field}")) > 0, "{field} is not stored");
    }
    let erased = store.erase_scope(id("gone", "any").scope(), false).await.unwrap();
    assert_eq!((erased.records, erased.open, erased.unpublished), (rounds(600, 3000), 0, 0));
    let stored = content();
    assert_eq!(found(&stored, GONE), 0);
    assert!(FIELDS.iter().all(|field| found(&stored, &format!("{STAYS} {field}")) > 0));
    assert_eq!(others(store).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_marker_is_left_in_the_files_of_sqlite() {
    let harness = SqliteHarness::new().await.unwrap();
    let store = harness.sqlite();
    fill(&store).await;
    shop::publish(&store).await;
    let folder = Path::new(harness.url().strip_prefix("sqlite://").unwrap()).parent().unwrap();
    // Closing a file in this process would end SQLite's locks on it.
    let files = || {
        let files = fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
        Command::new("cat").args(files).output().unwrap().stdout
    };
    let own = "CREATE TABLE own (id integer REFERENCES idempotency_key ON DELETE CASCADE);
        INSERT INTO own (rowid, id) SELECT 7, max(id) FROM idempotency_key;
        CREATE TRIGGER counts AFTER DELETE ON idempotency_key BEGIN DELETE FROM own; END";
    sqlx::raw_sql(own).execute(store.pool()).await.unwrap();
    let schema = async || -> Vec<String> {
        let all =
            "SELECT coalesce(sql, name) FROM sqlite_schema UNION SELECT 'row ' || rowid FROM own ORDER BY 1";
        sqlx::query_scalar(all).fetch_all(store.pool()).await.unwrap()
    };
    let before = schema().await;
    erase(&store, files).await;
    assert_eq!(schema().await, before, "the application's rows and triggers stay");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_marker_is_left_in_a_dump_of_postgres() {
    let (store, _place) = PostgresStore::open().await;
    fill(&store).await;
    shop::publish(&store).await;
    // What pg_dump does, without a program that has to match the server's version.
    let dump = async || {
        let (mut connection, mut dump) = (store.pool().begin().await.unwrap(), Vec::new());
        sqlx::raw_sql("SET LOCAL bytea_output = escape").execute(&mut *connection).await.unwrap();
        let tables = sqlx::query_scalar("SELECT tablename::text FROM pg_tables WHERE schemaname = 'public'");
        let tables: Vec<String> = tables.fetch_all(&mut *connection).await.unwrap();
        for table in tables {
            let mut rows = connection.copy_out_raw(&format!("COPY {table} TO STDOUT")).await.unwrap();
            while let Some(bytes) = rows.next().await {
                dump.extend(bytes.unwrap());
            }
        }
        dump
    };
    erase(&store, || tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(dump())))
        .await;
}

#[tokio::test]
async fn an_erase_beside_a_read_that_never_ends_names_the_remedy() {
    let harness = SqliteHarness::new().await.unwrap();
    let store = harness.sqlite();
    shop::order(&store, id("gone", 1), Kind::Plain, GONE).await;
    let mut reader = store.pool().begin().await.unwrap();
    sqlx::raw_sql("SELECT * FROM idempotency_key").execute(&mut *reader).await.unwrap();
    let error = store.erase_scope(id("gone", 1).scope(), false).await.unwrap_err();
    assert!(error.to_string().contains("stop Litestream"), "{error}");
    reader.rollback().await.unwrap();
    store.erase_scope(id("gone", 1).scope(), false).await.unwrap();
}
