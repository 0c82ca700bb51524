//! The statements that each call sends, and how much they write.

use std::{assert_matches, time::Duration};

use idem_core::{
    KeyStore, StoredResponse,
    admin::Admin,
    store::{ClaimOutcome, ClaimRequest, Repeat},
};
use idem_postgres::{PostgresStore, Settings};
use idem_test_support::Postgres;
use sqlx::{AssertSqlSafe, Row as _};
use tokio::time::timeout;

use crate::{
    acts::{Act, Scene},
    rig::{LEASE, RETENTION, Rig, answer, asks, claimed, id, patient, point, print},
};

/// A store with its own server, which logs every statement and serves only this test.
struct LoggingServer {
    rig: Rig,
    server: Postgres,
}

impl LoggingServer {
    async fn new() -> Self {
        let quiet = [
            ("log_statement", "all"),
            ("autovacuum", "off"),
            ("wal_level", "minimal"),
            ("max_wal_senders", "0"),
        ];
        let builder =
            quiet.into_iter().fold(Postgres::builder(), |it, (name, value)| it.setting(name, value));
        let server = builder.start().await;
        Self { rig: Rig::on(&server, 20, patient()).await, server }
    }

    /// The names of the statements that `call` sends to the table, in order.
    async fn sent<T>(&self, call: impl Future<Output = T>) -> (T, Vec<&'static str>) {
        let before = self.log().await.len();
        let answered = call.await;
        let names = self.rig.store.statements();
        let log = self.log().await;
        let sent = log
            .iter()
            .skip(before)
            .filter(|entry| entry.contains("\"idempotency_key\""))
            .map(|entry| {
                let (_, sql) = entry.split_once(": ").expect("a statement after its name");
                let owner = names.iter().find(|(_, text)| plain(text) == sql);
                owner.map_or_else(|| panic!("an unknown statement: {sql}"), |(name, _)| *name)
            })
            .collect();
        (answered, sent)
    }

    /// The statements that the server has run so far, one in each line, including the one of this function.
    async fn log(&self) -> Vec<String> {
        let mark = format!("mark {}", uuid::Uuid::new_v4());
        let sql = AssertSqlSafe(format!("SELECT '{mark}'"));
        sqlx::query(sql).execute(self.rig.store.pool()).await.expect("a mark is set");
        let read = async {
            loop {
                let log = self.server.log();
                if log.contains(&mark) {
                    return log;
                }
                tokio::task::yield_now().await;
            }
        };
        let log = timeout(Duration::from_secs(30), read).await.expect("the log shows the mark");
        let joined = log.replace("\n\t", " ");
        joined.lines().filter_map(|line| line.split_once("execute ")).map(|(_, it)| plain(it)).collect()
    }

    async fn writes(&self) -> Writes {
        let sql = "SELECT pg_current_wal_insert_lsn()::text, pg_snapshot_xmax(pg_current_snapshot())::text,
            (SELECT string_agg(concat_ws(' ', ctid, xmin, xmax, k), E'\\n' ORDER BY key) FROM idempotency_key k)";
        let row = sqlx::query(sql).fetch_one(self.rig.store.pool()).await.expect("the server answers");
        Writes { wal: row.get(0), transaction: row.get(1), rows: row.get(2) }
    }
}

/// Counters that change with every write.
#[derive(Debug, PartialEq, Eq)]
struct Writes {
    wal: String,
    transaction: String,
    rows: String,
}

fn plain(sql: &str) -> String {
    sql.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn a_call_sends_one_statement_and_one_more_where_a_found_row_is_written() {
    let watched = LoggingServer::new().await;
    let (rig, store) = (&watched.rig, &watched.rig.store);
    for act in Act::ALL {
        let scene = Scene::of(rig, act, &format!("{act:?}")).await;
        let (called, sent) = watched.sent(scene.call(store)).await;
        called.expect("it is answered");
        // The scene reads the record that a claim has written.
        let expected: &[_] = match act {
            Act::New => &["claim", "find"],
            Act::TakenOver | Act::Retried | Act::Expired | Act::Reissued => {
                &["claim", act.statement(), "find"]
            }
            Act::Renew | Act::Checkpoint | Act::Complete | Act::Release | Act::Resolve => &[act.statement()],
        };
        assert_eq!(sent, expected, "{act:?}");
    }
    rig.sql("DELETE FROM idempotency_key").await;
    let claim = rig.take(&id("a")).await;
    assert_eq!(watched.sent(store.claim(&asks(&id("a")))).await.1, ["claim"], "conflict");
    store.complete(&claim, &answer(), RETENTION).await.expect("it completes");
    assert_eq!(watched.sent(store.claim(&asks(&id("a")))).await.1, ["claim"], "replay");
    drop(rig.take(&id("b")).await);
    rig.elapse(LEASE + RETENTION).await;
    let (stuck, sent) = watched.sent(store.stuck(10)).await;
    assert_eq!((stuck.map(|it| it.len()).ok(), &*sent), (Some(1), &["stuck"][..]));
    let (swept, sent) = watched.sent(store.sweep(10)).await;
    assert_eq!((swept.ok(), &*sent), (Some(1), &["sweep", "flag", "sweep_parts"][..]));
}

#[tokio::test]
async fn a_replay_a_conflict_and_a_mismatch_write_nothing() {
    let watched = LoggingServer::new().await;
    let store = &watched.rig.store;
    let claim = watched.rig.take(&id("completed")).await;
    store.complete(&claim, &answer(), RETENTION).await.expect("it completes");
    let _running = watched.rig.take(&id("running")).await;
    let doubtful = watched.rig.take(&id("doubtful")).await;
    store.checkpoint(&doubtful, &point(1), Repeat::Never).await.expect("a mark");
    store.renew(&doubtful, Duration::ZERO).await.expect("a hand-on");
    let same = |key| asks(&id(key));
    let other = |key| ClaimRequest::new(id(key), print(2), LEASE, RETENTION).expect("a request");

    // A first read may clean up pages. This does it before the measurement.
    sqlx::query("VACUUM FREEZE idempotency_key").execute(store.pool()).await.expect("a clean table");
    let before = watched.writes().await;
    for _ in 0..100 {
        assert_matches!(store.claim(&same("completed")).await, Ok(ClaimOutcome::Completed(_)));
        assert_matches!(store.claim(&same("running")).await, Ok(ClaimOutcome::InProgress { .. }));
        assert_matches!(store.claim(&same("doubtful")).await, Ok(ClaimOutcome::InDoubt { .. }));
        assert_matches!(store.claim(&other("completed")).await, Ok(ClaimOutcome::Mismatch));
        assert_matches!(store.claim(&other("running")).await, Ok(ClaimOutcome::Mismatch));
    }
    assert_eq!(watched.writes().await, before);

    // Checks that the counters notice a single write.
    store.renew(&watched.rig.take(&id("fresh")).await, LEASE).await.expect("a renewal");
    let after = watched.writes().await;
    assert!(after.wal != before.wal && after.transaction != before.transaction && after.rows != before.rows);
}

#[tokio::test]
async fn claim_and_complete_stay_on_their_page() {
    const ROUNDS: i64 = 20;
    const IN_FLIGHT: i64 = 32;
    const KEYS: i64 = ROUNDS * IN_FLIGHT;
    let rig = Rig::new().await;
    // With one connection, all operations that are in progress share the same pages.
    let store = rig.another(1).await;
    let answer = StoredResponse::new(201, "b".repeat(200)).expect("a final status");
    for round in 0..ROUNDS {
        let mut claims = Vec::new();
        for number in 0..IN_FLIGHT {
            let request = asks(&id(&format!("key-{round}-{number}")));
            claims.push(claimed(store.claim(&request).await));
        }
        for claim in &claims {
            store.complete(claim, &answer, RETENTION).await.expect("it completes");
        }
    }
    store.pool().close().await;

    // The server updates its statistics when sessions end.
    rig.until("SELECT n_tup_upd FROM pg_stat_user_tables WHERE relname = 'idempotency_key'", KEYS).await;
    let hot = "SELECT n_tup_hot_upd FROM pg_stat_user_tables WHERE relname = 'idempotency_key'";
    let hot = rig.count(hot).await;
    assert!(hot * 10 >= KEYS * 7, "{hot} of {KEYS} updates were HOT");
}

#[tokio::test]
async fn only_an_end_that_needs_it_moves_what_is_indexed() {
    let rig = Rig::new().await;
    let (store, pool) = (&rig.store, rig.store.pool());
    let expires = async || -> String {
        let row = sqlx::query("SELECT expires_at::text FROM idempotency_key").fetch_one(pool).await;
        row.expect("one row").get(0)
    };
    let claim = rig.take(&id("a")).await;
    let written = expires().await;
    store.renew(&claim, LEASE).await.expect("a renewal");
    store.checkpoint(&claim, &point(1), Repeat::Keep).await.expect("a checkpoint");
    rig.elapse(Duration::from_secs(1)).await;
    let moved = expires().await;
    assert_ne!(moved, written, "the test has moved the stored times");
    store.complete(&claim, &answer(), RETENTION).await.expect("it completes");
    assert_eq!(expires().await, moved, "a usual completion does not change it");
}

#[tokio::test]
async fn every_statement_says_its_types_to_any_server() {
    let rig = Rig::new().await;
    let statements = rig.store.statements();
    assert!(!statements.is_empty(), "the catalogue was not read");
    for (name, text) in statements {
        let prepare = AssertSqlSafe(format!("PREPARE {name}_by_hand AS {text}"));
        let prepared = sqlx::raw_sql(prepare).execute(rig.store.pool()).await;
        assert!(prepared.is_ok(), "{name}: {prepared:?}");
    }
}

#[tokio::test]
async fn a_migration_leaves_no_named_statement_to_the_next_user_of_its_connection() {
    let watched = LoggingServer::new().await;
    let settings = Settings::new().schema("public").and_then(|it| it.table("other_key")).unwrap();
    let store = PostgresStore::with(watched.rig.direct.clone(), settings.for_command()).await.unwrap();
    for migrates in [true, false] {
        let before = watched.log().await.len();
        store.migrate().await.expect("it is migrated");
        let log = watched.log().await;
        // The grants are read on one of the store's own connections, which know whether they may use names.
        let is_of_migration = |entry: &&String| !entry.contains("'mark ") && !entry.contains("AS list");
        let run: Vec<_> = log.iter().skip(before).filter(is_of_migration).collect();
        assert!(!run.is_empty() && run.iter().all(|entry| entry.starts_with("<unnamed>: ")), "{run:?}");
        assert_eq!(
            run.iter().any(|entry| entry.contains("lock")),
            migrates,
            "without need, no lock: {run:?}"
        );
    }
}

#[tokio::test]
async fn a_table_may_change_under_prepared_statements() {
    let rig = Rig::new().await;
    let store = rig.another(1).await;
    for (round, change) in
        ["ADD COLUMN note text DEFAULT 'x'", "ALTER COLUMN status TYPE varchar(20)", "DROP COLUMN note"]
            .into_iter()
            .enumerate()
    {
        let key = id(&format!("key-{round}"));
        let claim = claimed(store.claim(&asks(&key)).await);
        store.checkpoint(&claim, &point(1), Repeat::Keep).await.expect("a checkpoint");
        rig.sql(format!("ALTER TABLE idempotency_key {change}")).await;

        store.renew(&claim, LEASE).await.expect("a renewal");
        rig.elapse(LEASE).await;
        let claim = claimed(store.claim(&asks(&key)).await);
        assert_eq!(claim.checkpoint(), 1);
        store.release(&claim, RETENTION).await.expect("a release");
        let claim = claimed(store.claim(&asks(&key)).await);
        store.complete(&claim, &answer(), RETENTION).await.expect("it completes");
        assert_matches!(store.claim(&asks(&key)).await, Ok(ClaimOutcome::Completed(_)));
        assert!(store.find(&key).await.expect("it is found").is_some());
        assert_eq!(store.stuck(10).await.expect("a look").len(), 0);
        assert_eq!(store.sweep(10).await.expect("a sweep"), 0);
    }
}
