//! What a person on call does with the command, against a real Postgres and a server that was killed in its call to the gateway.

#![expect(clippy::expect_used, clippy::print_stdout, reason = "a test's helpers fail like the test itself")]

#[path = "stories/bench.rs"]
mod bench;
#[path = "stories/citus.rs"]
mod citus;
#[path = "stories/conformance.rs"]
mod conformance;
#[path = "stories/encryption.rs"]
mod encryption;
#[path = "stories/incident.rs"]
mod incident;
#[path = "stories/input.rs"]
mod input;
#[path = "stories/jobs.rs"]
mod jobs;
#[path = "stories/lifecycle.rs"]
mod lifecycle;
#[path = "stories/mistakes.rs"]
mod mistakes;
#[path = "stories/orders.rs"]
mod orders;
#[path = "stories/pasted.rs"]
mod pasted;
#[path = "stories/replication.rs"]
mod replication;
#[path = "stories/sqlite.rs"]
mod sqlite;
#[path = "stories/urls.rs"]
mod urls;

use std::{env, fs, io::Write as _, path::Path, process::Stdio, time::Duration};

use idem::{
    BoxError, Effect, Engine, Fingerprint, KeyId, Operation, Policy, PostgresStore, Scope, StoredResponse,
    engine::Answer,
    postgres::{MemoryPublisher, Message, Relay},
};
use idem_test_support::{Database, Fault, Postgres, Proxy, contains, elapse, postgres};
use serde_json::Value;
use sqlx::PgPool;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
};

/// A service with its database, and the gateway's list of charges.
struct World {
    database: Database,
    pool: PgPool,
    store: PostgresStore,
    folder: tempfile::TempDir,
}

/// The output of the command, and its exit code.
#[derive(Debug)]
struct Said {
    text: String,
    error: String,
    code: i32,
}

impl World {
    async fn new() -> Self {
        Self::of(postgres().database().await).await
    }

    async fn of(database: Database) -> Self {
        let pool = database.pool(4).await;
        let store = PostgresStore::new(pool.clone()).await.expect("a store");
        store.migrate().await.expect("migrated");
        Self { database, pool, store, folder: tempfile::tempdir().expect("a folder") }
    }

    /// The gateway has charged for `order-1`, and the server was killed before it knew.
    async fn in_doubt() -> Self {
        let world = Self::new().await;
        world.kill("order-1", true).await;
        world.elapse(10).await;
        world
    }

    /// Runs the command without a terminal.
    async fn idem(&self, arguments: &[&str]) -> Said {
        idem(&self.database.url(), arguments).await
    }

    /// Creates the role `limited`. That needs a server of its own, since a role makes every store on the server
    /// send more statements, which other tests count.
    async fn url_of_role(&self, rights: &str) -> String {
        let create = format!("CREATE ROLE limited; GRANT {rights} ON ALL TABLES IN SCHEMA public TO limited");
        sqlx::raw_sql(sqlx::AssertSqlSafe(create)).execute(&self.pool).await.expect("a role");
        let url = self.database.url();
        format!("{url}{}options=-c%20role%3Dlimited", if url.contains('?') { '&' } else { '?' })
    }

    fn charges(&self) -> Vec<String> {
        let list = fs::read_to_string(self.folder.path().join("charges")).unwrap_or_default();
        list.lines().map(ToOwned::to_owned).collect()
    }

    /// Kills a server in its call to the gateway. `charges` says whether the gateway has charged by then.
    async fn kill(&self, order: &str, charges: bool) {
        let mut server = Command::new(env::current_exe().expect("this program"));
        server.args(["server", "--exact", "--ignored", "--nocapture"]);
        server.env(
            "ORDER",
            format!("{} {} {order} {charges}", self.database.url(), self.folder.path().display()),
        );
        let mut server = server.stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("it starts");
        let mut lines = BufReader::new(server.stdout.take().expect("its output")).lines();
        while !lines.next_line().await.expect("it speaks").expect("it is in its call").ends_with("calling") {}
        server.kill().await.expect("killed");
    }

    /// Lets time pass for the records.
    async fn elapse(&self, minutes: u64) {
        elapse(&self.pool, "idempotency_key", Duration::from_mins(minutes)).await;
    }

    async fn retry(&self, order: &str) -> Answer {
        charge(&self.store, order, self.folder.path(), Some(true)).await.expect("an answer")
    }

    /// The name of the only operation in doubt.
    async fn doubt(&self) -> String {
        let doubts = self.idem(&["doubts", "--json"]).await;
        let doubts: Value = serde_json::from_str(&doubts.text).expect("JSON");
        assert_eq!(doubts.as_array().map(Vec::len), Some(1), "{doubts}");
        doubts.pointer("/0/name").and_then(Value::as_str).expect("a name").to_owned()
    }

    /// The same with the version that a person sees now.
    async fn seen(&self) -> String {
        let shown = self.idem(&["show", &self.doubt().await, "--json"]).await;
        let shown: Value = serde_json::from_str(&shown.text).expect("JSON");
        let part = |name| shown.get(name).expect("a part").to_string().replace('"', "");
        format!("{}@{}", part("name"), part("version"))
    }
}

async fn idem(url: &str, arguments: &[&str]) -> Said {
    let mut command = Command::new(env!("CARGO_BIN_EXE_idem"));
    command.args(arguments).env("DATABASE_URL", url).env("USER", "anna").stdin(Stdio::null());
    let output = command.output().await.expect("it runs");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    Said {
        text: text(output.stdout),
        error: text(output.stderr),
        code: output.status.code().expect("it ends"),
    }
}

/// The handler of the service. The gateway charges, and answers if `answers` is true; `None` hangs before the charge.
async fn charge(
    store: &PostgresStore,
    order: &str,
    folder: &Path,
    charges: Option<bool>,
) -> Result<Answer, BoxError> {
    let id = KeyId::new(Scope::new("acct_7")?, order.parse()?);
    let same = Fingerprint::of("charge").body(order.as_bytes()).finish();
    let list = folder.join("charges");
    let work = async move |mut op: Operation| {
        let call = async move |_| {
            if charges.is_some() {
                let mut list = fs::OpenOptions::new().create(true).append(true).open(list)?;
                writeln!(list, "ch_1")?;
            }
            if charges != Some(true) {
                println!("calling");
                std::future::pending::<()>().await;
            }
            Ok("ch_1".to_owned())
        };
        let charge: String = op.effect("charge", Effect::at_most_once(), call).await?;
        Ok::<_, BoxError>(op.complete(StoredResponse::json(201, &charge)?).await?)
    };
    let policy = Policy::default().lease(Duration::from_secs(30));
    Ok(Engine::new(store.clone()).run(id, same, &policy, work).await?)
}

#[tokio::test]
#[ignore = "the server that the others kill"]
async fn server() {
    let task = env::var("ORDER").expect("a task");
    let [url, folder, order, charges] = task.split(' ').collect::<Vec<_>>()[..] else { panic!("four parts") };
    let store = PostgresStore::connect(url).await.expect("a store");
    drop(charge(&store, order, Path::new(folder), (charges == "true").then_some(false)).await);
}

#[tokio::test]
async fn a_charge_that_happened_is_found_and_the_retry_gets_it() {
    let world = World::new().await;
    assert_eq!(world.idem(&["--check"]).await.code, 0, "nothing waits");
    world.kill("order-1", true).await;
    world.elapse(10).await;

    let overview = world.idem(&["--check"]).await;
    assert_eq!(overview.code, 5, "{overview:?}");
    assert!(overview.text.contains("! 1 in doubt, the longest for "), "{overview:?}");
    let (name, seen) = (world.doubt().await, world.seen().await);
    let shown = world.idem(&["show", &name]).await.text;
    assert!(shown.contains("charge") && shown.contains("If your code sent"), "{shown}");
    assert!(!shown.contains("order-1") && !shown.contains("acct_7"), "{shown}");
    let revealed = world.idem(&["show", &name, "--reveal"]).await.text;
    assert!(revealed.contains("order-1") && revealed.contains("acct_7"), "{revealed}");

    let capitals = world.idem(&["show", &name.to_uppercase()]).await;
    assert_eq!(capitals.code, 0, "{capitals:?}");
    let settle = ["settle", &seen, "--happened", "charge=ch_1", "--why", "found at the gateway"];
    let dry = world.idem(&[&settle[..], &["--dry-run"]].concat()).await;
    assert!(dry.code == 0 && dry.text.contains("Nothing was written"), "{dry:?}");
    let unasked = world.idem(&settle).await;
    assert!(unasked.code == 3 && unasked.error.contains("--yes"), "{unasked:?}");
    let decided = world.idem(&[&settle[..], &["--yes"]].concat()).await;
    assert!(decided.code == 0 && decided.text.contains(r#"charge happened, with "ch_1""#), "{decided:?}");

    assert!(matches!(world.retry("order-1").await, Answer::Executed(answer) if answer.status() == 201));
    assert_eq!(world.charges(), ["ch_1"]);
    for text in ["ch_1", "\"ch_1\"", "POST /charges 201 key=order-1"] {
        assert_eq!(world.idem(&["find", text]).await.text.matches("completed").count(), 1, "{text}");
    }
    let log = world.idem(&["log"]).await.text;
    assert!(log.contains("anna") && log.contains("found at the gateway (charge happened)"), "{log}");
    let again = world.idem(&[&settle[..], &["--yes"]].concat()).await;
    assert!(again.code == 3 && again.error.contains("has changed since you saw it"), "{again:?}");
}

#[tokio::test]
async fn a_charge_that_did_not_happen_is_made_by_the_retry() {
    let world = World::new().await;
    world.kill("order-1", false).await;
    world.elapse(10).await;
    let seen = world.seen().await;
    let decided = world
        .idem(&["settle", &seen, "--not-done", "charge", "--why", "the gateway has none", "--yes"])
        .await;
    assert_eq!(decided.code, 0, "{decided:?}");
    assert!(matches!(world.retry("order-1").await, Answer::Executed(answer) if answer.status() == 201));
    assert_eq!(world.charges(), ["ch_1"]);
}

#[tokio::test]
async fn an_operator_can_give_a_charge_that_did_not_happen_a_new_provider_key() {
    let world = World::new().await;
    world.kill("order-1", false).await;
    world.elapse(10).await;
    let seen = world.seen().await;
    let settle = async |words: &[&str]| world.idem(&[&["settle", &seen, "--why", "x"], words].concat()).await;
    assert_eq!(settle(&["--happened", "charge=ch_1", "--new-key", "--yes"]).await.code, 2);
    let decided = settle(&["--not-done", "charge", "--new-key", "--yes"]).await;
    assert!(decided.code == 0 && decided.text.contains("NEW provider key"), "{decided:?}");
    assert!(matches!(world.retry("order-1").await, Answer::Executed(answer) if answer.status() == 201));
    let journal = sqlx::query_scalar("SELECT convert_from(recovery_data, 'UTF8') FROM idempotency_key");
    let journal: String = journal.fetch_one(&world.pool).await.unwrap();
    assert!(journal.contains(r#""key":1"#), "{journal}");
}

#[tokio::test]
async fn a_late_call_under_a_replaced_key_is_shown_and_matched() {
    let world = World::new().await;
    world.kill("order-1", false).await;
    world.elapse(10).await;
    let shown = world.idem(&["show", &world.doubt().await, "--json"]).await;
    let shown: Value = serde_json::from_str(&shown.text).expect("JSON");
    let old = shown.pointer("/effects/0/provider_key/0").and_then(Value::as_str).expect("a key");
    let seen = world.seen().await;
    let renewed =
        world.idem(&["settle", &seen, "--not-done", "charge", "--new-key", "--why", "x", "--yes"]).await;
    assert_eq!(renewed.code, 0, "{renewed:?}");
    world.kill("order-1", false).await;
    world.elapse(10).await;

    let is_shown = world.idem(&["show", &world.doubt().await]).await.text.contains(old);
    let export = world.folder.path().join("export.csv");
    fs::write(&export, format!("key,status,result\n{old},happened,ch_1\n")).expect("written");
    let matched = world.idem(&["reconcile", export.to_str().expect("text"), "--why", "x", "--yes"]).await;
    assert_eq!((is_shown, matched.code), (true, 0), "{matched:?}");
    assert!(matches!(world.retry("order-1").await, Answer::Executed(_)) && world.charges().is_empty());
}

#[tokio::test]
async fn a_key_that_needs_a_retry_and_a_void_that_is_too_late_are_listed() {
    let world = World::new().await;
    let job =
        idem::Job::new(&Engine::new(world.store.clone()), "pay", async |mut op: Operation, voids: bool| {
            let lost = async |_| Err::<(), _>(idem::Fault::unknown("timed out"));
            if !voids {
                return Ok(op.effect("pay", Effect::repeatable(), lost).await?);
            }
            drop(op.effect("pay", Effect::keyed(Duration::from_hours(6)), lost).await);
            Ok(op.void("pay", lost).await?)
        });
    assert!(job.run(1, false).await.is_err() && job.run(2, true).await.is_err());
    world.elapse(7 * 60).await;
    let overview = world.idem(&[]).await.text;
    assert!(
        overview.contains("1 needs a retry") && overview.contains("list --state needs_retry"),
        "{overview}"
    );
    let listed = world.idem(&["list", "--state", "needs_retry"]).await.text;
    assert_eq!(listed.matches("in need of a retry").count(), 1, "{listed}");

    let shown = world.idem(&["show", &world.doubt().await]).await.text;
    assert!(shown.contains("may stand") && shown.contains("Cancel or book that call by hand"), "{shown}");
    let answered =
        world.idem(&["answer", &world.seen().await, "200", "--body", "null", "--why", "x", "--yes"]).await;
    assert!(answered.code == 0 && job.run(2, true).await.is_ok(), "{answered:?}");
}

#[tokio::test]
async fn the_answer_to_a_job_is_its_result() {
    let world = World::new().await;
    let job =
        idem::Job::new(&Engine::new(world.store.clone()), "payout", async |mut op: Operation, (): ()| {
            let lost = async |_| Err::<String, _>(idem::Fault::unknown("timed out"));
            Ok(op.effect("pay", Effect::at_most_once(), lost).await?)
        });
    assert!(job.run(1, ()).await.is_err());
    world.elapse(10).await;
    let seen = world.seen().await;
    let answer = async |words: &[&str]| {
        world.idem(&[&["answer", &seen], words, &["--why", "x", "--yes"]].concat()).await
    };
    let refused = answer(&["204"]).await;
    assert!(refused.error.contains("needs its result as JSON"), "{refused:?}");
    assert_eq!(answer(&["200", "--body", "\"po_1\""]).await.code, 0);
    assert_eq!(job.run(1, ()).await.unwrap(), "po_1");
}

#[tokio::test]
async fn decisions_that_could_charge_twice_are_refused() {
    let world = World::new().await;
    assert!(matches!(world.retry("order-0").await, Answer::Executed(_)));
    world.kill("order-1", true).await;
    world.elapse(1).await;
    let (name, seen) = (world.doubt().await, world.seen().await);
    let settle = async |finding: &[&str]| {
        let rest = ["--why", "a guess", "--yes"];
        world.idem(&[&["settle", &seen][..], finding, &rest].concat()).await
    };
    let early = settle(&["--not-done", "charge", "--longest-call", "1h"]).await;
    assert!(early.code == 3 && early.error.contains("may still be under way: look again in"), "{early:?}");
    let shown = world.idem(&["show", &name, "--longest-call", "1h"]).await.text;
    assert!(!shown.contains("If your code sent"), "too early to look: {shown}");
    world.elapse(1).await;
    for (finding, reason) in [
        (&["--happened", r#"charge={"id":1}"#][..], r#"usually string, not {"id": number}"#),
        (&["--not-done", "refund"], "give one finding for each of these effects: charge"),
        (
            &["--not-done", "charge", "--not-done", "refund"],
            "give one finding for each of these effects: charge",
        ),
        (&["--happened", "charge="], "the result of charge is missing"),
    ] {
        let refused = settle(finding).await;
        assert!(refused.code == 3 && refused.error.contains(reason), "{refused:?}");
    }
    assert_eq!(world.idem(&["show", "01234567"]).await.code, 4);
    assert_eq!(world.idem(&["settle", &name]).await.code, 2);
    assert_eq!(world.doubt().await, name, "nothing was written");
}

#[tokio::test]
async fn a_decision_about_an_earlier_operation_with_the_same_key_is_refused() {
    let world = World::in_doubt().await;
    let seen = world.seen().await;
    let another = "UPDATE idempotency_key SET operation = gen_random_uuid()";
    sqlx::raw_sql(another).execute(&world.pool).await.expect("the client has used the key again");
    let decided = world.idem(&["settle", &seen, "--not-done", "charge", "--why", "x", "--yes"]).await;
    assert!(decided.code == 3 && decided.error.contains("has changed since you saw it"), "{decided:?}");
}

#[tokio::test]
async fn a_result_is_compared_with_those_of_the_same_route() {
    let world = World::in_doubt().await;
    let seen = world.seen().await;
    // The last results are numbers, in another route.
    let others = r#"INSERT INTO idempotency_key (scope, key, operation, attempt, token, fingerprint, status, version, checkpoint,
          claimed_at, lease_until, repeat_until, created_at, ended_at, expires_at, name, recovery_point, recovery_data)
        SELECT scope, key || n, gen_random_uuid(), attempt, token, fingerprint, 'failed', version, checkpoint,
          now(), now(), 'infinity', now(), now(), expires_at, '', recovery_point,
          convert_to('{"v":1,"route":"POST /refunds","effects":[{"name":"charge","result":7}]}', 'UTF8')
        FROM idempotency_key, generate_series(1, 9) n"#;
    sqlx::raw_sql(others).execute(&world.pool).await.expect("refunds");
    let settle = ["settle", &seen, "--happened", "charge=ch_1", "--why", "found at the gateway", "--yes"];
    let decided = world.idem(&settle).await;
    assert!(decided.code == 0 && decided.text.contains("no earlier result"), "{decided:?}");
    assert!(matches!(world.retry("order-1").await, Answer::Executed(answer) if answer.status() == 201));
}

#[tokio::test]
async fn a_decision_whose_reply_was_lost_is_written_once() {
    let world = World::in_doubt().await;
    let seen = world.seen().await;
    let proxy = Proxy::to(postgres().addr()).await;
    let lost = proxy.next(contains("decided_by, reason, decided_at)"), Fault::LoseReply);
    let answer = ["answer", &seen, "201", "--body", r#"{"paid":true}"#, "--why", "paid by hand", "--yes"];
    let decided = idem(&proxy.url(&world.database), &answer).await;
    assert_eq!((decided.code, lost.count()), (0, 1), "{decided:?}");
    assert_eq!(world.idem(&["log"]).await.text.lines().count(), 2, "a head and one decision");
    assert!(
        matches!(world.retry("order-1").await, Answer::Replayed(answer) if &**answer.body() == br#"{"paid":true}"#)
    );
}

#[tokio::test]
async fn a_request_may_go_on_behind_a_decision_whose_reply_was_lost() {
    let world = World::in_doubt().await;
    let seen = world.seen().await;
    let proxy = Proxy::to(postgres().addr()).await;
    proxy.next(contains("decided_by, reason, decided_at)"), Fault::LoseReply);
    let repeated = proxy.nth(2, contains("decided_by, reason, decided_at)"), Fault::Hold);
    let settle = ["settle", &seen, "--happened", "charge=ch_1", "--why", "found at the gateway", "--yes"];
    let url = proxy.url(&world.database);
    let retry = async {
        repeated.struck().await;
        assert!(matches!(world.retry("order-1").await, Answer::Executed(answer) if answer.status() == 201));
        repeated.release().await;
    };
    let (decided, ()) = tokio::join!(idem(&url, &settle), retry);
    assert_eq!(decided.code, 0, "{decided:?}");
    assert_eq!(world.charges(), ["ch_1"]);
}

#[tokio::test]
async fn a_damaged_record_hides_no_other() {
    let world = World::new().await;
    for order in ["order-1", "order-2"] {
        world.kill(order, true).await;
    }
    world.elapse(10).await;
    let damage = "UPDATE idempotency_key SET key = 'заказ' WHERE key = 'order-2' RETURNING operation::text";
    let operation: String = sqlx::query_scalar(damage).fetch_one(&world.pool).await.expect("damaged");
    assert!(!world.doubt().await.is_empty(), "the other one is listed");
    let shown = world.idem(&["show", &operation]).await;
    assert!(shown.code == 1 && shown.error.contains(&format!("key; operation={operation}")), "{shown:?}");
}

#[tokio::test]
async fn a_role_that_may_only_read_can_look_and_not_decide() {
    let server = Postgres::builder().start().await;
    let world = World::of(server.database().await).await;
    world.kill("order-1", true).await;
    world.elapse(10).await;
    let seen = world.seen().await;
    let url = world.url_of_role("SELECT").await;
    let looked = idem(&url, &["show", &world.doubt().await]).await;
    assert!(looked.code == 0 && looked.text.contains("MAY HAVE HAPPENED"), "{looked:?}");
    let decided = idem(&url, &["settle", &seen, "--not-done", "charge", "--why", "x", "--yes"]).await;
    assert!(decided.code == 3 && decided.error.contains("permission denied"), "{decided:?}");
}

#[tokio::test]
async fn a_customer_who_was_charged_twice_had_two_keys() {
    let world = World::new().await;
    let charge = async |key: &str| {
        let id = KeyId::new(Scope::new("acct_7").expect("a scope"), key.parse().expect("a key"));
        let same = Fingerprint::of("charge").body(b"order 1").finish();
        let work = async |op: Operation| Ok::<_, BoxError>(op.complete(StoredResponse::new(201, "")?).await?);
        assert!(
            Engine::new(world.store.clone()).run(id.clone(), same, &Policy::default(), work).await.is_ok()
        );
        id.name()
    };
    let (first, second) = (charge("a").await, charge("b").await);
    let found = world.idem(&["find", "a"]).await;
    assert!(found.text.contains(&format!("the same request as {second}")), "{found:?}");
    let log = format!("INFO run{{key=KeyId({first})}}: charged\nINFO run{{key=KeyId({second})}}: charged");
    assert_eq!(world.idem(&["find", &log, "--json"]).await.text.matches("\"completed\"").count(), 2);
    for text in ["unknown", " ", "charge"] {
        assert_eq!(world.idem(&["find", text]).await.code, 4, "{text}");
    }
}

#[tokio::test]
async fn dead_letters_are_sent_again_by_their_error() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.expect("a transaction");
    let messages = (0..7).map(|number| Message::json("order.charged", &number).expect("a message"));
    world.store.outbox().add_all(&mut tx, messages).await.expect("added");
    tx.commit().await.expect("committed");
    let die = "UPDATE idempotency_key_outbox SET dead_at = now(), tries = 20,
        error = CASE WHEN payload IN ('0', '1') THEN 'too large: 9 bytes' ELSE 'refused by 10.0.0.' || convert_from(payload, 'UTF8') END";
    sqlx::raw_sql(die).execute(&world.pool).await.expect("the broker was down");

    let groups = world.idem(&["outbox"]).await.text;
    assert!(groups.contains("5      order.charged  refused by #.#.#.#"), "{groups}");
    let one = world.idem(&["outbox", "retry", "--error", "refused", "--limit", "1", "--yes"]).await;
    assert!(one.code == 0 && one.text.contains("1 message will"), "{one:?}");
    assert_eq!(world.idem(&["outbox", "retry", "--error", "refused", "--yes"]).await.code, 0);
    assert_eq!(world.idem(&["outbox", "discard", "--error", "too large", "--yes"]).await.code, 0);
    assert_eq!(world.idem(&["outbox"]).await.text, "No dead letters.\n");
    let (broker, _events) = MemoryPublisher::bounded(9);
    let report = Relay::new(world.store.clone(), broker).pass().await.expect("published");
    assert_eq!(report.published, 5);
}

#[tokio::test]
async fn a_person_can_create_the_tables_from_printed_sql() {
    let database = postgres().database().await;
    let idem = async |arguments| idem(&database.url(), arguments).await;
    let missing = idem(&["doubts"]).await;
    assert!(
        missing.code == 1 && missing.error.contains("the tables idempotency_key are missing in"),
        "{missing:?}"
    );
    let sql = idem(&["migrate", "--print"]).await.text;
    let pool = database.pool(1).await;
    let inner = idem(&["migrate", "--print", "--no-transaction"]).await.text;
    assert_eq!(format!("BEGIN;\n{inner}COMMIT;\n"), sql);
    sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).execute(&pool).await.expect("it is complete");
    assert_eq!(idem(&["migrate", "--print"]).await.text, "", "nothing is left to do");
    assert_eq!(idem(&["doubts"]).await.text, "No operation waits for a decision.\n");
    assert_eq!(idem(&["sweep"]).await.text, "0 rows deleted.\n");

    let pending = "DELETE FROM idempotency_key_migration WHERE version > 1";
    sqlx::raw_sql(pending).execute(&pool).await.expect("the later migrations are pending");
    assert_eq!(idem(&["doubts"]).await.code, 0);

    let newer = "INSERT INTO idempotency_key_migration (version, oldest_code) VALUES (999, 999)";
    sqlx::raw_sql(newer).execute(&pool).await.expect("a later version has migrated");
    let refused = idem(&["doubts"]).await;
    assert!(refused.code == 1 && refused.error.contains("newer version"), "{refused:?}");
}
