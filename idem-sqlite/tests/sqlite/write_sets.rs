//! Write sets share a commit, and each ends as if it had run alone. `tests/servers/write_sets` has the tests that
//! hold for Postgres too.

mod dying_thread;
mod kills;
mod model;
mod waiting;

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use idem_conformance::Harness as _;
use idem_core::{
    KeyStore as _, StoredResponse,
    error::{
        ErrorKind::{self, ClaimLost, RolledBack},
        StoreError, StoreErrorKind,
    },
    outbox::Message,
    store::ClaimOutcome,
};
use idem_sqlite::{Settings, SqliteStore, WriteSet};
use idem_test_helpers::Hooked;
use sqlx::{AssertSqlSafe, sqlite::SqliteConnectOptions};
use tokio::time::timeout;
use uuid::Uuid;

use crate::{
    rig::{HOUR, ORDER, Rig, answer, claim, request},
    watched::Watched,
};
use idem_test_helpers::Running;

const KEYED_ORDER: &str = "INSERT INTO orders VALUES (NULL, $1)";
const SOUND: &str = "DELETE FROM orders WHERE id = 0";

/// A write set that is ready for its commit. Its order, its message and its response all have its key.
struct Member {
    key: String,
    running: Running,
    writes: WriteSet,
}

impl Member {
    /// `sql` runs after the order.
    async fn new(store: &SqliteStore, sql: &str) -> Self {
        let key = Uuid::new_v4().to_string();
        let (running, op) = Running::start(store.clone(), &key).await;
        let writes = store
            .write_set(op)
            .execute(sqlx::query(KEYED_ORDER).bind(&key))
            .execute(sqlx::query(AssertSqlSafe(sql)))
            .emit(Message::new("placed", "text/plain", key.clone()).unwrap());
        Self { key, running, writes }
    }

    async fn complete(self) -> Result<(), ErrorKind> {
        let response = StoredResponse::new(201, self.key).unwrap();
        self.running.end(self.writes.complete(response).await).await
    }
}

async fn members(store: &SqliteStore, texts: &[&str]) -> Vec<Member> {
    join_all(texts.iter().map(|sql| Member::new(store, sql))).await
}

/// On a runtime with one thread, all members are in the queue, in this order, before the store serves it.
async fn together(members: Vec<Member>) -> Vec<Result<(), ErrorKind>> {
    join_all(members.into_iter().map(Member::complete)).await
}

/// Returns how many commits these write sets take, which all have to succeed.
async fn commits_of(rig: &Rig, texts: &[&str]) -> i64 {
    let commits = async || -> i64 {
        let commits = sqlx::query_scalar("SELECT commits FROM idempotency_key_meta");
        commits.fetch_one(rig.store.pool()).await.unwrap()
    };
    let members = members(&rig.store, texts).await;
    let before = commits().await;
    assert_eq!(together(members).await, vec![Ok(()); texts.len()], "{texts:?}");
    commits().await - before
}

/// Checks that so many operations have their response, order and message, and that there are no others.
async fn assert_whole(rig: &Rig, operations: u64) {
    let whole = "idempotency_key JOIN orders ON item = key JOIN idempotency_key_outbox USING (operation)
        WHERE payload = response_body AND CAST(payload AS TEXT) = key";
    for rows in [whole, "orders", "idempotency_key_outbox", "idempotency_key WHERE status = 'completed'"] {
        assert_eq!(rig.count(rows).await, operations, "{rows}");
    }
}

#[tokio::test]
async fn an_added_column_fails_no_group() {
    let rig = Rig::new().await;
    rig.sql("CREATE TABLE carts (item); INSERT INTO carts VALUES ('a book')").await;
    let texts = ["UPDATE carts SET item = item RETURNING *", SOUND];
    assert_eq!(commits_of(&rig, &texts).await, 1);
    rig.sql("ALTER TABLE carts ADD COLUMN coupon").await;
    assert_eq!(commits_of(&rig, &texts).await, 1);
}

/// SQLite reports the count of the last write again for a statement that writes no rows. sqlx 0.9.1 hides
/// that only for a `SELECT`.
#[tokio::test]
async fn execute_one_counts_only_its_own_rows() {
    let rig = Rig::new().await;
    rig.sql("CREATE TABLE carts (item); INSERT INTO carts VALUES ('a book'); CREATE TABLE notes (line)")
        .await;
    rig.sql("CREATE TRIGGER noted AFTER UPDATE ON carts BEGIN INSERT INTO notes VALUES (1); END").await;
    for (sql, end) in [
        ("SELECT 1 FROM orders WHERE id = 0", Err(RolledBack)),
        ("WITH none AS (SELECT 1 WHERE false) SELECT * FROM none", Err(RolledBack)),
        ("CREATE TABLE gifts (item)", Err(RolledBack)),
        ("CREATE TABLE gifts (item); DELETE FROM gifts", Err(RolledBack)),
        ("CREATE TABLE gifts (item); INSERT INTO gifts VALUES (1)", Ok(())),
        ("INSERT INTO gifts VALUES (2); SELECT 1", Ok(())),
        ("WITH one AS (SELECT 1) UPDATE carts SET item = item", Ok(())),
        ("/* With a trigger. */ UPDATE carts SET item = item", Ok(())),
        ("WITH one AS (SELECT 1) DELETE FROM gifts", Err(RolledBack)),
    ] {
        let (running, op) = Running::start(rig.store.clone(), sql).await;
        let writes = rig.store.write_set(op).execute_one(sqlx::query(ORDER)).execute_one(sqlx::query(sql));
        assert_eq!(running.end(writes.complete(answer()).await).await, end, "{sql}");
    }
}

#[tokio::test]
async fn only_single_statements_that_change_rows_share_a_commit() {
    let rig = Rig::new().await;
    rig.sql("CREATE TABLE notes (line)").await;
    for (sql, commits) in [
        ("\n insert INTO notes VALUES (1); ", 1),
        ("UPDATE\"notes\" SET line = 2 RETURNING *", 1),
        ("Delete FROM notes", 1),
        ("REPLACE INTO notes VALUES (1)", 1),
        ("WITH one AS (SELECT 1) INSERT INTO notes SELECT * FROM one", 1),
        ("INSERT INTO notes VALUES (';')", 3),
        ("DELETE FROM notes; DELETE FROM notes", 3),
        ("/* INSERT */ SELECT 1", 3),
        ("SAVEPOINT mine", 3),
        ("", 3),
    ] {
        assert_eq!(commits_of(&rig, &[sql; 3]).await, commits, "{sql}");
    }
    assert_whole(&rig, 30).await;
}

#[tokio::test]
async fn the_commit_of_a_write_set_is_synced() {
    let rig = Rig::new().await;
    rig.sql("CREATE TABLE syncs (level)").await;
    commits_of(&rig, &["INSERT INTO syncs SELECT * FROM pragma_synchronous"; 3]).await;
    assert_eq!(rig.count("syncs WHERE level = 2").await, 3);
}

#[tokio::test]
async fn a_member_that_fails_in_any_way_commits_nothing_and_harms_no_neighbour() {
    let rig = Rig::new().await;
    rig.sql(
        "CREATE TABLE seats (number UNIQUE); INSERT INTO seats VALUES (1);
         CREATE TRIGGER refuses AFTER INSERT ON seats BEGIN SELECT CASE new.number
           WHEN 7 THEN RAISE(ABORT, 'no') WHEN 8 THEN RAISE(FAIL, 'no') WHEN 9 THEN RAISE(ROLLBACK, 'no') END; END",
    )
    .await;
    let mut completed = 0;
    for sql in [
        "INSERT INTO seats VALUES (2), (1)",
        "INSERT OR FAIL INTO seats VALUES (2), (1)",
        "INSERT OR ROLLBACK INTO seats VALUES (2), (1)",
        "INSERT INTO seats VALUES (7)",
        "INSERT INTO seats VALUES (8)",
        "INSERT INTO seats VALUES (9)",
        "INSERT INTO nowhere VALUES (1)",
        "BEGIN",
        "COMMIT",
        "ROLLBACK",
        "DELETE FROM seats; COMMIT",
        "ROLLBACK; DELETE FROM seats",
        "ROLLBACK; BEGIN; DELETE FROM seats",
    ] {
        let members = members(&rig.store, &[SOUND, sql, SOUND]).await;
        let key = Uuid::new_v4().to_string();
        let (owner, ends) = tokio::join!(biased; claim(&rig.store, &key), together(members));
        assert_eq!(ends, [Ok(()), Err(RolledBack), Ok(())], "{sql}");
        // This fails if the claim's result is from the transaction that was rolled back.
        rig.store.renew(&owner, HOUR).await.unwrap();
        completed += 2;
        assert_whole(&rig, completed).await;
        assert_eq!(rig.count("seats").await, 1, "{sql}");
    }
}

#[tokio::test]
async fn a_text_with_nul_is_refused() {
    let rig = Rig::new().await;
    let members = members(&rig.store, &[SOUND, "DELETE FROM orders\0", SOUND]).await;
    let ends = timeout(Duration::from_mins(1), together(members)).await.expect("the store hangs");
    assert_eq!(ends, [Ok(()), Err(ErrorKind::Invalid), Ok(())]);
    assert_whole(&rig, 2).await;
}

#[tokio::test]
async fn a_pragma_reaches_no_later_write_set() {
    let rig = Rig::new().await;
    rig.sql("CREATE TABLE stock (books CHECK (books >= 0))").await;
    for (sql, end) in [
        ("PRAGMA ignore_check_constraints = ON", Ok(())),
        ("DELETE FROM stock; PRAGMA ignore_check_constraints = ON; DELETE FROM nowhere", Err(RolledBack)),
    ] {
        assert_eq!(Member::new(&rig.store, sql).await.complete().await, end);
        let later = Member::new(&rig.store, "INSERT INTO stock VALUES (-1)").await;
        assert_eq!(later.complete().await, Err(RolledBack), "{sql}");
    }
}

#[tokio::test]
async fn nothing_is_shared_while_the_schema_has_a_deferred_constraint() {
    let rig = Rig::new().await;
    assert_eq!(commits_of(&rig, &[SOUND; 3]).await, 1);
    let pair = members(&rig.store, &["INSERT INTO parcels VALUES (7)", "INSERT INTO vans VALUES (7)"]).await;
    rig.sql(
        "CREATE TABLE vans (id INTEGER PRIMARY KEY);
         CREATE TABLE parcels (van REFERENCES vans deferrable initially deferred)",
    )
    .await;
    assert_eq!(together(pair).await, [Err(RolledBack), Ok(())]);
    assert_eq!(commits_of(&rig, &[SOUND; 3]).await, 3);
    rig.sql("DROP TABLE parcels").await;
    assert_eq!(commits_of(&rig, &[SOUND; 3]).await, 1);
    assert_whole(&rig, 10).await;
}

#[tokio::test]
async fn a_takeover_and_a_write_set_of_one_group_never_both_succeed() {
    for (neighbour, is_taken_over) in [(SOUND, false), ("DELETE FROM nowhere", true)] {
        let rig = Rig::new().await;
        let late = Member::new(&rig.store, SOUND).await;
        rig.harness.elapse(HOUR).await;
        let neighbour = Member::new(&rig.store, neighbour).await;
        let retry = request(&late.key);
        let (outcome, ends) = tokio::join!(biased; rig.store.claim(&retry), together(vec![late, neighbour]));
        if is_taken_over {
            assert_matches!(outcome, Ok(ClaimOutcome::Claimed(_)));
            assert_eq!(ends, [Err(ClaimLost), Err(RolledBack)]);
            assert_whole(&rig, 0).await;
        } else {
            assert_matches!(outcome, Ok(ClaimOutcome::Completed(_)));
            assert_whole(&rig, 2).await;
        }
    }
}

#[tokio::test]
async fn nothing_runs_for_a_record_that_has_ended_under_the_same_token() {
    let rig = Rig::new().await;
    let (running, op) = Running::start(rig.store.clone(), "k").await;
    let record = idem_core::admin::Admin::find(&rig.store, &request("k").id).await.unwrap().unwrap();
    let mut same = request("k");
    same.attempt = record.attempt;
    let Ok(ClaimOutcome::Claimed(owner)) = rig.store.claim(&same).await else { panic!("not the owner") };
    rig.store.complete(&owner, &answer(), HOUR).await.unwrap();
    let writes = rig.store.write_set(op).execute(ORDER).emit(Message::json("placed", "").unwrap());
    assert_eq!(running.end(writes.complete(answer()).await).await, Err(ClaimLost));
    assert_eq!(rig.count("orders").await + rig.count("idempotency_key_outbox").await, 0);
}

#[tokio::test]
async fn after_an_unknown_outcome_the_rows_are_there_once() {
    for was_committed in [false, true] {
        let rig = Rig::new().await;
        let faults = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&faults);
        let hook = move |write: &str, is_done| {
            if write != "commit" || is_done != was_committed {
                return Ok(());
            }
            counted.fetch_add(1, Ordering::Relaxed);
            Err(StoreError::new(StoreErrorKind::Unknown, "commit"))
        };
        let (running, op) = Running::start(Hooked(Watched(rig.store.clone(), Arc::new(hook))), "k").await;
        running.end(rig.store.write_set(op).execute(ORDER).complete(answer()).await).await.unwrap();
        assert_eq!((faults.load(Ordering::Relaxed), rig.count("orders").await), (1, 1));
    }
}

#[tokio::test]
async fn a_full_disk_commits_nothing_partly() {
    let rig = Rig::new().await;
    rig.sql("CREATE TABLE scans (image)").await;
    let options: SqliteConnectOptions = rig.harness.url().parse().unwrap();
    let store = SqliteStore::with(options.pragma("max_page_count", "60"), Settings::new()).await.unwrap();
    let group = members(&store, &[SOUND, "INSERT INTO scans VALUES (zeroblob(500000))", SOUND]).await;
    assert_eq!(together(group).await, [Ok(()), Err(RolledBack), Ok(())]);

    // Here all statements succeed, and the records do not fit.
    let group = members(&store, &[SOUND; 2]).await;
    let Member { running, writes, .. } = Member::new(&store, SOUND).await;
    let large = StoredResponse::new(201, vec![0; 500_000]).unwrap();
    let (ends, end) = tokio::join!(together(group), writes.complete(large));
    assert_eq!((ends, running.end(end).await), (vec![Ok(()); 2], Err(RolledBack)));
    assert_whole(&rig, 4).await;
}

#[tokio::test]
async fn a_forgotten_bind_commits_nothing() {
    let rig = Rig::new().await;
    for (sql, binds, end) in [
        ("UPDATE orders SET item = $2 WHERE item = $1", 1, Err(RolledBack)),
        ("UPDATE orders SET item = ? WHERE item = ?", 1, Err(RolledBack)),
        ("UPDATE orders SET item = $3 WHERE item = $1", 2, Err(RolledBack)),
        ("DELETE FROM orders WHERE id = ?; DELETE FROM orders WHERE id = ?", 1, Err(RolledBack)),
        ("DELETE FROM orders WHERE id = ?2", 1, Err(RolledBack)),
        ("DELETE FROM orders WHERE id = $1; DELETE FROM orders WHERE id = $1", 1, Ok(())),
        ("DELETE FROM orders WHERE id = $2", 2, Ok(())),
        ("DELETE FROM orders /* $2? */ WHERE item IN ('it''s $5?', $1) -- why?", 1, Ok(())),
        (r#"SELECT 1 AS a$2, 2 AS "b?", 3 AS [c?], 4 AS `d?`, 5 - 1 / 2 AS é$3, ?"#, 1, Ok(())),
    ] {
        let member = Member::new(&rig.store, SOUND).await;
        let query = (0..binds).fold(sqlx::query(sql), |query, _| query.bind("none"));
        assert_eq!(Member { writes: member.writes.execute(query), ..member }.complete().await, end, "{sql}");
    }
    assert_whole(&rig, 4).await;
}

#[tokio::test]
async fn no_write_set_sees_the_row_id_of_another() {
    let rig = Rig::new().await;
    rig.sql(
        "CREATE TABLE customers (id INTEGER PRIMARY KEY, name UNIQUE); CREATE TABLE carts (name, customer)",
    )
    .await;
    rig.sql("INSERT INTO customers (name) VALUES ('Ann')").await;
    let mut ends = Vec::new();
    for name in ["Bob", "Ann", "Eve"] {
        let (running, op) = Running::start(rig.store.clone(), name).await;
        let writes = rig
            .store
            .write_set(op)
            .execute(sqlx::query("INSERT OR IGNORE INTO customers (name) VALUES ($1)").bind(name))
            .execute(sqlx::query("INSERT INTO carts VALUES ($1, LAST_INSERT_ROWID())").bind(name));
        ends.push(Member { key: name.to_owned(), running, writes });
    }
    assert_eq!(together(ends).await, [Ok(()), Err(RolledBack), Ok(())]);
    assert_eq!(rig.count("carts").await, 2);
    assert_eq!(rig.count("carts JOIN customers ON id = customer AND customers.name = carts.name").await, 2);
}
