//! Each call of the Postgres journal, under each condition of its connections.
//!
//! `tests/verification/run pgbouncer` runs the test with the busy neighbour behind a real pooler.

use std::{assert_matches, cell::Cell, time::Duration};

use futures_util::future::join_all;
use idem_client::{
    Draft, Host, Journal as _, PostgresJournal, StoredResponse,
    journal::{Entry, now},
};
use idem_core::error::{
    StoreError,
    StoreErrorKind::{Unavailable, Unknown},
};
use idem_test_support::{Database, Fault, Postgres, Proxy, contains, postgres};
use sqlx::{AssertSqlSafe, Executor as _, PgPool, Row as _};
use tokio::time::{interval, timeout};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Call {
    Open,
    Add,
    AddAgain,
    Find,
    Replace,
    Remove,
    Unfinished,
    Sweep,
}

const CALLS: [Call; 8] = [
    Call::Open,
    Call::Add,
    Call::AddAgain,
    Call::Find,
    Call::Replace,
    Call::Remove,
    Call::Unfinished,
    Call::Sweep,
];
const BEFORE: &str = "done 2, zoë 1";
const SHORT: Duration = Duration::from_millis(200);

fn entry(name: &str) -> Entry {
    let draft = Draft::new(http::Request::post("https://a.example/").body("").expect("a request"));
    Entry::new(name, "a key".parse().expect("a key"), draft, &Host::idem(), now())
}

impl Call {
    /// The table after this call.
    fn after(self) -> &'static str {
        match self {
            Self::Add => "done 2, new 1, zoë 1",
            Self::Replace => "done 2, zoë 2",
            Self::Remove => "done 2",
            Self::Sweep => "zoë 1",
            Self::Open | Self::AddAgain | Self::Find | Self::Unfinished => BEFORE,
        }
    }

    fn writes(self) -> bool {
        !matches!(self, Self::Open | Self::Find | Self::Unfinished)
    }

    /// Whether the result is the right one.
    async fn make(self, journal: &PostgresJournal, pool: &PgPool) -> Result<bool, StoreError> {
        Ok(match self {
            Self::Open => PostgresJournal::open(pool.clone()).await?.find("zoë").await?.is_some(),
            Self::Add => journal.add(&entry("new")).await?,
            Self::AddAgain => !journal.add(&entry("zoë")).await?,
            Self::Find => journal.find("zoë").await?.is_some(),
            Self::Replace => journal.replace(&entry("zoë").paused(now(), SHORT), false).await?,
            Self::Remove => journal.remove(&entry("zoë")).await?,
            Self::Unfinished => journal.unfinished("", 9).await? == ["zoë"],
            Self::Sweep => journal.sweep(now() + SHORT, 9).await? == 1,
        })
    }
}

/// Sees only what is committed.
struct Witness(PgPool);

impl Witness {
    async fn of(database: &Database) -> Self {
        let pool = database.pool(1).await;
        let journal = PostgresJournal::open(pool.clone()).await.expect("it opens");
        let done = entry("done").answered(now(), StoredResponse::new(201, "").expect("a status"));
        assert!(journal.add(&done).await.expect("added") && journal.add(&entry("zoë")).await.expect("added"));
        let tables = "CREATE TABLE first AS TABLE idem_intent; CREATE TABLE ledger (n int);
            ALTER TABLE idem_intent ADD CHECK (current_setting('synchronous_commit') <> 'off')";
        pool.execute(tables).await.expect("created");
        Self(pool)
    }

    async fn ask(&self, query: &str) -> String {
        self.0.fetch_one(AssertSqlSafe(format!("SELECT ({query})::text"))).await.expect(query).get(0)
    }

    /// Returns the table, and puts it back to its first state.
    async fn take(&self) -> String {
        let table =
            self.ask("SELECT string_agg(name || ' ' || version, ', ' ORDER BY name) FROM idem_intent").await;
        let reset = "SET LOCAL synchronous_commit = local; DELETE FROM idem_intent; INSERT INTO idem_intent TABLE first";
        self.0.execute(reset).await.expect("reset");
        table
    }

    async fn until(&self, query: &str, expected: &str) {
        let mut look = interval(Duration::from_millis(5));
        let seen = async {
            while self.ask(query).await != expected {
                look.tick().await;
            }
        };
        timeout(Duration::from_secs(30), seen).await.expect(query);
    }
}

#[tokio::test]
async fn what_the_application_leaves_on_its_connections_changes_no_call() {
    let database = postgres().database().await;
    let witness = Witness::of(&database).await;
    for left in [
        "BEGIN; INSERT INTO ledger VALUES (1)",
        "BEGIN; SELECT 1 / 0",
        "SET default_transaction_read_only = on",
        "SET ROLE pg_monitor",
        "SET search_path = pg_catalog; CREATE TEMP TABLE IF NOT EXISTS idem_intent ()",
        "SET synchronous_commit = off; SET client_encoding = 'LATIN1'; SET statement_timeout = 1; DEALLOCATE ALL",
    ] {
        let pool = database.pool(2).await;
        let journal = PostgresJournal::open(pool.clone()).await.expect("it opens");
        for call in CALLS {
            for connection in join_all([pool.acquire(), pool.acquire()]).await {
                let done = connection.expect("a connection").execute(left).await;
                assert!(done.is_ok() || left.contains("1 / 0") || left.contains("timeout"), "{done:?}");
            }
            let made = call.make(&journal, &pool).await;
            assert_matches!(made, Ok(true), "{call:?} after {left}: {made:?}");
            assert_eq!(witness.take().await, call.after(), "{call:?} after {left}");
        }
    }
    assert_eq!(witness.ask("SELECT count(*) FROM ledger").await, "0", "a stray transaction was committed");
}

#[tokio::test]
async fn a_read_only_server_answers_reads_and_refuses_writes() {
    let database = postgres().database().await;
    let witness = Witness::of(&database).await;
    let pool =
        PgPool::connect_lazy_with(database.options().options([("default_transaction_read_only", "on")]));
    let journal = PostgresJournal::open(pool.clone()).await.expect("it opens");
    for call in CALLS {
        let made = call.make(&journal, &pool).await.map_err(|error| error.kind());
        assert_eq!(made, if call.writes() { Err(Unavailable) } else { Ok(true) }, "{call:?}");
        assert_eq!(witness.take().await, BEFORE);
    }
}

#[tokio::test]
async fn a_silent_server_ends_each_call_and_loses_its_connection() {
    let database = postgres().database().await;
    let (witness, proxy) = (Witness::of(&database).await, Proxy::to(postgres().addr()).await);
    let pool = proxy.pool(&database, 1).await;
    let journal = PostgresJournal::open(pool.clone()).await.expect("it opens");
    for (call, at) in
        CALLS.into_iter().flat_map(|call| ["BEGIN", "idem_intent", "COMMIT"].map(|at| (call, at)))
    {
        let is_meant = move |sql: &str| sql.contains(at) && sql.contains("BEGIN") == (at == "BEGIN");
        let silent = proxy.next(is_meant, Fault::KeepReply);
        let deadline = async {
            silent.struck().await;
            tokio::time::pause();
            tokio::time::advance(Duration::from_secs(10)).await;
            tokio::time::resume();
        };
        let (made, ()) = tokio::join!(call.make(&journal, &pool), deadline);
        let (kind, table) =
            if at == "COMMIT" && call.writes() { (Unknown, call.after()) } else { (Unavailable, BEFORE) };
        assert_eq!(made.map_err(|error| error.kind()), Err(kind), "{call:?} at {at}");
        assert_eq!(witness.take().await, table, "{call:?} at {at}");
        assert!(Call::Find.make(&journal, &pool).await.expect("the only place in the pool is free"));
    }
    proxy.next(contains("INSERT"), Fault::LoseReply);
    assert!(Call::Add.make(&journal, &pool).await.expect("a new connection repeats it"));
}

#[tokio::test]
async fn a_busy_neighbour_and_the_journal_run_only_their_own_statements() {
    let database = postgres().database().await;
    let (witness, proxy) = (Witness::of(&database).await, Proxy::to(postgres().addr()).await);
    let (pool, theirs) = (proxy.pool(&database, 1).await, database.pool(3).await);
    let (is_over, inserted) = (Cell::new(false), Cell::new(0));
    let neighbour = async |_| {
        while !is_over.get() {
            let mut tx = theirs.begin().await.expect("begun");
            tx.execute(sqlx::query("INSERT INTO ledger VALUES (1)").persistent(false))
                .await
                .expect("inserted");
            tx.commit().await.expect("committed");
            inserted.set(inserted.get() + 1);
        }
    };
    let ours = async {
        let journal = PostgresJournal::open(pool.clone()).await.expect("it opens");
        for call in CALLS.repeat(5) {
            assert!(call.make(&journal, &pool).await.expect("it works"), "{call:?}");
            assert_eq!(witness.take().await, call.after());
        }
        is_over.set(true);
    };
    tokio::join!(ours, join_all((0..3).map(neighbour)));
    assert_eq!(witness.ask("SELECT count(*) FROM ledger").await, inserted.get().to_string());
    // What a pooler needs, checked also without one: transactions, no names, and no setting that stays.
    for sent in proxy.statements().chunks(3) {
        assert!(sent[0].starts_with("BEGIN") && sent[2] == "COMMIT", "{sent:?}");
    }
    let left = "SELECT count(*) + (SELECT count(*) FROM pg_settings WHERE source = 'session' AND name ~ 'timeout|row_|commit')
        FROM pg_prepared_statements";
    assert_eq!(Witness(pool).ask(left).await, "0");
}

#[tokio::test]
async fn nothing_is_acknowledged_while_the_synchronous_standby_is_away() {
    const WAITING: &str = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    let server = Postgres::builder().setting("synchronous_commit", "on").start().await;
    let database = server.database().await;
    let witness = Witness::of(&database).await;
    let name_standby = async |name: &str| {
        let sql = format!("ALTER SYSTEM SET synchronous_standby_names = '{name}'");
        witness.0.execute(AssertSqlSafe(sql)).await.expect("set");
        witness.ask("pg_reload_conf()").await;
        witness.until("current_setting('synchronous_standby_names')", name).await;
        // The checkpointer tells the backends.
        witness.0.execute("CHECKPOINT").await.expect("done");
    };
    let pool = database.pool(1).await;
    let journal = PostgresJournal::open(pool.clone()).await.expect("it opens");
    for call in CALLS.into_iter().skip(1) {
        name_standby("away").await;
        pool.execute("SET synchronous_commit = local").await.expect("left over");
        let cancel = async {
            witness.until(WAITING, "1").await;
            let first = witness.ask(&WAITING.replace("count(*)", "backend_xid")).await;
            witness.ask(&WAITING.replace('*', "pg_cancel_backend(pid)")).await;
            witness.until(&format!("{WAITING} AND backend_xid::text <> '{first}'"), "1").await;
        };
        tokio::select! {
            made = call.make(&journal, &pool) => panic!("{call:?} did not wait for the standby: {made:?}"),
            () = cancel => {}
        }
        let next = Call::Add.make(&journal.clone().call_timeout(SHORT), &pool).await;
        assert_eq!(next.map_err(|error| error.kind()), Err(Unavailable));
        assert_eq!(witness.ask(WAITING).await, "1", "no second backend is left behind");
        name_standby("").await;
        witness.until(WAITING, "0").await;
        assert_eq!(witness.take().await, call.after());
    }
}
