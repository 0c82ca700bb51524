//! One operation, the processes that die during it, and the checks of the final result.

use std::{assert_matches, env, fmt, process::Stdio, time::Duration};

use idem::{
    BoxError, PostgresStore,
    engine::{Answer, EffectName, RunError},
    worker::{Finding, Worker},
};
use idem_test_support::{Database, Fault, Proxy, elapse, patient, postgres};
use sqlx::{AssertSqlSafe, PgPool};
use tokio::process::{Child, Command};

use crate::{
    ARGUMENTS,
    provider::{Provider, Stop},
    shop::{self, Kind},
};

/// The point at which a process dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Point {
    Statement(&'static str, Side),
    Call(Stop),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// The server has not seen the statement.
    Before,
    /// The server has run it, and the process has not got the answer.
    After,
}

impl Point {
    /// Whether an at-most-once effect may have happened at this point, with an unknown outcome.
    pub(crate) fn is_a_doubt(self, kind: Kind) -> bool {
        kind == Kind::AtMostOnce
            && match self {
                Self::Call(_) => true,
                Self::Statement(name, side) => {
                    (name, side) == ("mark", Side::After) || (name, side) == ("result", Side::Before)
                }
            }
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Statement(name, Side::Before) => write!(f, "before `{name}`"),
            Self::Statement(name, Side::After) => write!(f, "after `{name}`"),
            Self::Call(stop) => write!(f, "during the call, {stop}"),
        }
    }
}

/// Every point of an operation of that kind, in order.
pub(crate) fn points(kind: Kind) -> Vec<Point> {
    let mut points = Vec::new();
    for name in statements(kind) {
        if name == "result" {
            points.extend(Stop::ALL.map(Point::Call));
        }
        points.extend([Side::Before, Side::After].map(|side| Point::Statement(name, side)));
    }
    points
}

/// The statements of an operation without failures, in order.
pub(crate) fn statements(kind: Kind) -> Vec<&'static str> {
    let step = [
        "begin the step",
        "fence the step",
        "draft",
        "unguard the step",
        "checkpoint the step",
        "commit the step",
    ];
    let effect: &[&str] = if kind == Kind::Repeatable { &["result"] } else { &["mark", "result"] };
    let tx = ["begin", "fence", "order", "message", "unguard", "answer", "commit"];
    [&["claim"], &step[..], effect, &tx[..]].concat()
}

/// Whether the statement is more than a question about the server, which the store asks when it connects and before its
/// first claim.
pub(crate) fn is_of_the_operation(sql: &str) -> bool {
    let questions = ["SELECT current_", "SHOW ", "SELECT WHERE current_setting('fsync')"];
    !questions.iter().any(|it| sql.trim_start().starts_with(it)) && !sql.contains("rolconnlimit")
}

pub(crate) struct Case {
    kind: Kind,
    provider: Provider,
    store: PostgresStore,
    direct: PgPool,
    database: Database,
}

impl Case {
    pub(crate) async fn new(kind: Kind, stop: Option<Stop>) -> Self {
        let database = postgres().database().await;
        let direct = database.pool(4).await;
        let store = PostgresStore::with(direct.clone(), patient()).await.expect("a store");
        store.migrate().await.expect("an empty database takes the tables");
        let tables = "CREATE TABLE draft (id bigserial PRIMARY KEY);
            CREATE TABLE orders (draft bigint NOT NULL REFERENCES draft)";
        sqlx::raw_sql(tables).execute(&direct).await.expect("the shop's tables");
        let provider = Provider::start(kind, stop, direct.clone()).await;
        Self { kind, provider, store, direct, database }
    }

    /// Starts a process that sends `statements`, and kills it at one of them.
    pub(crate) async fn die_at(&mut self, statements: &[&str], name: &str, side: Side) {
        let proxy = Proxy::to(postgres().addr()).await;
        let nth = 1 + statements.iter().position(|statement| *statement == name).expect("a statement");
        let fault = match side {
            Side::Before => Fault::Hold,
            Side::After => Fault::KeepReply,
        };
        let strike = proxy.nth(nth, is_of_the_operation, fault);
        let mut process = self.process(&proxy);
        strike.struck().await;
        assert_eq!(proxy.count(is_of_the_operation), nth, "{name}: {:#?}", proxy.statements());
        process.kill().await.expect("it is killed");
        // The locks of the process end with its connections.
        proxy.cut_all();
    }

    /// Kills a process at the point where its provider stops.
    pub(crate) async fn die_in_the_call(&mut self) {
        let proxy = Proxy::to(postgres().addr()).await;
        let mut process = self.process(&proxy);
        self.provider.stopped().await;
        process.kill().await.expect("it is killed");
    }

    /// Pauses a process at the point where its provider stops, for longer than its lease.
    pub(crate) async fn sleep_in_the_call(&self, proxy: &Proxy) -> Child {
        let process = self.process(proxy);
        self.provider.stopped().await;
        signal(&process, "-STOP").await;
        self.elapse().await;
        process
    }

    /// Lets the paused process continue, and waits for its end.
    pub(crate) async fn wake(&self, mut process: Child) {
        signal(&process, "-CONT").await;
        self.provider.go_on();
        process.wait().await.expect("it ends");
    }

    /// Deletes the record, as a failover can do. The provider and the shop's tables keep their data.
    pub(crate) async fn forget(&self) {
        sqlx::query("DELETE FROM idempotency_key").execute(&self.direct).await.expect("it goes");
    }

    pub(crate) fn process(&self, proxy: &Proxy) -> Child {
        let arguments = format!("{}\n{}\n{:?}", proxy.url(&self.database), self.provider.address, self.kind);
        Command::new(env::current_exe().expect("a test program"))
            .args(["process", "--exact", "--ignored"])
            .env(ARGUMENTS, arguments)
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .expect("it starts again")
    }

    /// Lets an hour pass: the lease is over, and no call is in progress any more.
    pub(crate) async fn elapse(&self) {
        elapse(&self.direct, "idempotency_key", Duration::from_hours(1)).await;
    }

    /// Lets another process continue the operation and checks the result. Returns the text for the table.
    pub(crate) async fn settle(&self, point: &str, may_have_happened: bool) -> &'static str {
        let first = self.run().await;
        let in_doubt = matches!(first, Ok(Answer::InDoubt { .. }));
        assert_eq!(in_doubt, may_have_happened, "{point}: {first:?}");
        if in_doubt {
            let charged = self.provider.charges().len();
            assert!(charged <= 1, "{point}: {charged}");
            self.assert_rows(point, 0).await;
            assert_matches!(self.run().await, Ok(Answer::InDoubt { .. }), "{point}: until it is checked");
            let look = move |_| async move {
                Ok::<_, BoxError>(if charged == 1 { Finding::Happened(1_u64) } else { Finding::DidNotHappen })
            };
            let settled = Worker::new(&self.store).reconcile(EffectName::new("charge"), look).pass().await;
            assert_eq!(settled.expect("it passes").settled, 1, "{point}");
        }
        let body = answer(point, if in_doubt { self.run().await } else { first });
        let again = self.run().await;
        assert_matches!(again, Ok(Answer::Replayed(_)), "{point}: {again:?}");
        assert_eq!(answer(point, again), body, "{point}");
        self.assert_rows(point, 1).await;
        self.assert_books(point);
        if in_doubt { "in doubt, then once" } else { self.told() }
    }

    /// The number of calls of the effect, and the number of charges.
    pub(crate) fn counts(&self) -> (usize, usize) {
        (self.provider.calls().len(), self.provider.charges().len())
    }

    pub(crate) async fn run(&self) -> Result<Answer, RunError<BoxError>> {
        shop::run(&self.store, self.provider.address, self.kind).await
    }

    /// The database contains everything exactly once if the operation has an answer, else nothing.
    async fn assert_rows(&self, point: &str, times: i64) {
        for table in ["orders", "idempotency_key_outbox"] {
            let sql = AssertSqlSafe(format!("SELECT count(*) FROM {table}"));
            let rows: i64 = sqlx::query_scalar(sql).fetch_one(&self.direct).await.expect("a number");
            assert_eq!(rows, times, "{point}: rows of {table}");
        }
        let drafts: i64 =
            sqlx::query_scalar("SELECT count(*) FROM draft").fetch_one(&self.direct).await.expect("a number");
        assert_eq!(drafts, 1, "{point}: a step is committed once");
    }

    /// Checks the provider's ledger by the kind of effect, and the record at the time of each call.
    fn assert_books(&self, point: &str) {
        let (calls, charges) = (self.provider.calls(), self.provider.charges());
        let key = calls.first().map(|call| &call.key);
        for call in &calls {
            let (status, repeat_until) = &call.record;
            assert_eq!(status, "in_progress", "{point}");
            match self.kind {
                Kind::Repeatable => assert_eq!(repeat_until, "infinity", "{point}"),
                Kind::AtMostOnce => assert_eq!(repeat_until, "-infinity", "{point}: marked before the call"),
                Kind::Keyed => {
                    assert!(repeat_until.starts_with("20"), "{point}: marked before: {repeat_until}");
                }
            }
            assert_eq!(Some(&call.key), key, "{point}: one key of one effect");
        }
        let most = if self.kind == Kind::Repeatable { 2 } else { 1 };
        assert!((1..=most).contains(&charges.len()), "{point}: {charges:?}");
        // At most once: a call that did not happen is repeated only after a check.
        let most = if self.kind == Kind::AtMostOnce { charges.len() + 1 } else { 2 };
        assert!(calls.len() <= most, "{point}: {calls:?}");
    }

    fn told(&self) -> &'static str {
        match self.counts() {
            (1, 1) => "once",
            (_, 1) => "called twice, done once",
            _ => "**done twice**",
        }
    }
}

pub(crate) async fn signal(process: &Child, signal: &str) {
    let id = process.id().expect("it runs").to_string();
    let sent = Command::new("kill").args([signal, &id]).status().await.expect("kill is there");
    assert!(sent.success(), "{signal}");
}

fn answer(point: &str, ran: Result<Answer, RunError<BoxError>>) -> Vec<u8> {
    match ran {
        Ok(Answer::Executed(response) | Answer::Replayed(response)) => response.body().to_vec(),
        other => panic!("{point}: {other:?}"),
    }
}
