//! `idem bench` compares stores, and leaves the user's data alone.

use idem_test_support::{Pooler, Postgres, Redis};
use sqlx::Executor as _;
use tokio::io::AsyncBufReadExt as _;

use super::{BufReader, Command, Stdio, Value, World, fs, idem};

pub(crate) async fn trial_schemas(world: &World) -> i64 {
    let count = sqlx::query_scalar("SELECT count(*) FROM pg_namespace WHERE nspname LIKE 'idem_trial%'");
    count.fetch_one(&world.pool).await.expect("a count")
}

#[tokio::test]
async fn stores_are_compared_in_one_run() {
    let (world, redis) = tokio::join!(World::new(), Redis::own());
    let chart = world.folder.path().join("chart.svg");
    let file = world.folder.path().join("live.db");
    fs::write(&file, "SQLite would refuse to open this").unwrap();
    let stores = [
        "bench",
        "memory",
        &format!("sqlite://{}", file.display()),
        &world.database.url(),
        "--redis",
        &redis.url(),
    ];
    let options = ["--in-flight", "4", "--each", "50ms", "--json", "--svg", chart.to_str().unwrap()];
    let said = world.idem(&[&stores[..], &options].concat()).await;
    assert_eq!(said.code, 0, "{said:?}");
    let json: Value = serde_json::from_str(&said.text).unwrap();
    let rows = json["measurements"].as_array().unwrap();
    let names: Vec<_> = rows.iter().map(|row| row["store"].as_str().unwrap()).collect();
    assert_eq!(
        names,
        ["memory", "memory+redis", "sqlite", "sqlite+redis", "postgres", "postgres+redis"].repeat(3)
    );
    for row in rows {
        let [rate, p50, p99] = ["rate", "p50_seconds", "p99_seconds"].map(|it| row[it].as_f64().unwrap());
        assert!(rate > 0.0 && p50 <= p99 && row["in_flight"] == 4, "{row}");
    }
    let charges = json["charges"].as_array().unwrap();
    let booking: Vec<_> = charges.iter().map(|row| row["store"].as_str().unwrap()).collect();
    assert_eq!(booking, names[2..6].repeat(2), "{}", json["failed_charges"]);
    assert_eq!([&charges[0]["workload"], &charges[4]["workload"]], ["begin", "write_set"]);
    for stores in rows.chunks(6).chain(charges.chunks(4)) {
        let rates =
            |row: &Value| ["slowest_rate", "rate", "fastest_rate"].map(|it| row[it].as_f64().unwrap());
        let first = rates(&stores[0]);
        assert!(stores[0]["ratio"].is_null());
        for row in &stores[1..] {
            let own = rates(row);
            assert!(
                own.is_sorted() && (row["ratio"].as_f64().unwrap() - own[1] / first[1]).abs() < 1e-6,
                "{row}"
            );
            assert_eq!(row["is_noise"], own[0] <= first[2] && first[0] <= own[2], "{row}");
        }
    }
    let stores: Vec<_> = json["stores"].as_array().unwrap().iter().map(|it| &it["store"]).collect();
    assert_eq!(stores, ["memory", "sqlite", "postgres"]);
    assert!(said.error.contains("] postgres+redis, 4 in flight"), "{said:?}");
    assert_eq!(fs::read_to_string(chart).unwrap().matches("<circle").count(), rows.len());
    assert_eq!(fs::read_to_string(file).unwrap(), "SQLite would refuse to open this");
    assert_eq!(fs::read_dir(&world.folder).unwrap().count(), 2, "the file and the chart");
    assert_eq!(trial_schemas(&world).await, 0);
}

/// Returns the rate in the row of a store, from the tables of a run with one request in flight.
fn printed_rate(tables: &str, workload: &str, store: &str) -> f64 {
    let start = format!("{workload} 1 {store} ");
    let mut rows = tables.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
    let row = rows.find(|row| row.starts_with(&start)).expect(tables);
    row[start.len()..].split(' ').next().expect("a rate").parse().expect("a number")
}

#[tokio::test]
async fn the_cache_is_compared_with_the_same_store_without_it() {
    let (world, redis) = tokio::join!(World::new(), Redis::own());
    let stores = ["bench", "memory", &world.database.url(), "--redis", &redis.url()];
    let said = world.idem(&[&stores[..], &["--in-flight", "1", "--each", "50ms"]].concat()).await;
    assert_eq!(said.code, 0, "{said:?}");
    let (tables, advice) = said.text.split_once("Does Redis help?").expect(&said.text);
    let (_, postgres) = advice.split_once("postgres+redis against postgres:").expect(advice);
    for workload in ["new_keys", "replays", "contended", "begin", "write_set"] {
        let row = postgres.lines().find(|line| line.starts_with(workload)).expect(advice);
        let ratio: f64 = row.split_whitespace().nth(1).unwrap().parse().unwrap();
        let cached = printed_rate(tables, workload, "postgres+redis");
        let bare = printed_rate(tables, workload, "postgres");
        // All three figures are rounded.
        let lowest = (cached - 0.5) / (bare + 0.5) - 0.005;
        let highest = (cached + 0.5) / (bare - 0.5).max(0.0) + 0.005;
        assert!((lowest..=highest).contains(&ratio), "{workload}: {}", said.text);
    }
    let spared = postgres.lines().find_map(|line| line.strip_prefix("spared")).expect(advice);
    assert!(spared.trim().strip_suffix(" %").unwrap().parse::<u8>().unwrap() <= 100, "{advice}");
    let first_rows: Vec<_> = tables.lines().take(6).collect();
    assert!(first_rows[4].starts_with("begin") && first_rows[5].contains("postgres+redis"), "{tables}");
    assert_eq!(tables.matches("A ratio above 1 is faster than postgres,").count(), 2, "{tables}");
    assert!(advice.contains("memory+redis against memory:"), "{advice}");
    assert!(advice.contains("duplicates of a request that is still running"), "{advice}");
}

#[tokio::test]
async fn a_store_that_cannot_be_reached_is_blamed_on_the_argument_that_named_it() {
    let missing = format!("postgres://nobody@{}/missing", idem_test_support::postgres().addr());
    let named = idem("memory", &["bench", &missing]).await;
    assert!(named.code == 1 && named.error.contains("cannot connect"), "{named:?}");
    assert!(!named.error.contains("DATABASE_URL"), "{named:?}");

    let implied = idem(&missing, &["bench"]).await;
    assert!(implied.code == 1 && implied.error.contains("Set --database or DATABASE_URL"), "{implied:?}");
}

#[tokio::test]
async fn without_a_store_it_measures_the_database() {
    let said = World::new().await.idem(&["bench", "--each", "0s", "--in-flight", "1", "--json"]).await;
    let json: Value = serde_json::from_str(&said.text).unwrap();
    assert_eq!(json["text"].as_str().unwrap().matches("postgres").count(), 3, "{said:?}");
}

#[tokio::test]
async fn each_store_has_its_version_and_verdict_and_a_refusal_changes_no_exit_code() {
    let start = |fsync| Postgres::builder().setting("fsync", fsync).start();
    let (synced, unsynced) = tokio::join!(start("on"), start("off"));
    let folder = tempfile::tempdir().unwrap();
    let file = format!("sqlite://{}/shop.db", folder.path().display());
    let arguments = ["bench", &file, &synced.url(), &unsynced.url(), "--each", "0s", "--in-flight", "1"];
    let said = idem("memory", &arguments).await;
    assert_eq!(said.code, 0, "{said:?}");
    let line = |store: &str| said.text.lines().find(|line| line.starts_with(store)).expect(&said.text);
    assert!(line("sqlite: SQLite 3.").ends_with("Fit for keys."), "{said:?}");
    assert!(line("postgres: Postgres 1").contains("Fit for keys; commits wait for no standby"), "{said:?}");
    let refused = line("postgres 2: Postgres 1");
    assert!(refused.contains(&unsynced.addr()) && refused.contains("Not fit for keys"), "{said:?}");
    assert!(refused.contains("fsync is off"), "{said:?}");
    assert_eq!(said.text.lines().filter(|line| line.starts_with("write_set")).count(), 3, "{said:?}");
    assert!(said.text.trim_end().ends_with("even with a write set."), "{said:?}");
}

#[tokio::test]
async fn charges_that_the_store_refuses_lose_their_rows_and_change_no_exit_code() {
    let world = World::new().await;
    let refuse = "CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql AS $$
        DECLARE name text;
        BEGIN
          FOR name IN SELECT object_identity FROM pg_event_trigger_ddl_commands()
                      WHERE object_identity LIKE '%\\_orders' LOOP
            EXECUTE format('ALTER TABLE %s ADD CHECK (false)', name);
          END LOOP;
        END $$;
        CREATE EVENT TRIGGER refuse ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION refuse()";
    world.pool.execute(refuse).await.unwrap();
    let said = world.idem(&["bench", "--each", "0s", "--in-flight", "4", "--json"]).await;
    assert_eq!(said.code, 0, "{said:?}");
    let json: Value = serde_json::from_str(&said.text).unwrap();
    let rows = ["measurements", "charges", "failed_charges"].map(|it| json[it].as_array().unwrap().len());
    assert_eq!(rows, [3, 0, 2], "{said:?}");
    assert!(json["failed_charges"][0].as_str().unwrap().contains("violates check constraint"), "{said:?}");
    assert!(
        json["failed_charges"][0].as_str().unwrap().starts_with("postgres, 4 in flight: begin: "),
        "{said:?}"
    );
}

#[tokio::test]
async fn charges_are_measured_behind_a_pooler() {
    let server = Postgres::builder().setting("fsync", "on").start().await;
    let database = server.database().await;
    let pooler = Pooler::to(&database).await;
    let said = idem(&pooler.url(), &["bench", "--each", "0s", "--in-flight", "1,8", "--json"]).await;
    let json: Value = serde_json::from_str(&said.text).expect(&said.error);
    assert_eq!(json["charges"].as_array().unwrap().len(), 4, "{}", json["failed_charges"]);
    assert!(json["stores"][0]["check"].to_string().contains("behind a pooler"), "{said:?}");
}

#[tokio::test]
async fn a_publication_for_all_tables_gets_a_warning_and_the_command_goes_on() {
    let world = World::new().await;
    let bench = async || world.idem(&["bench", "--each", "0s", "--in-flight", "1", "--json"]).await;
    world.pool.execute("CREATE PUBLICATION keys FOR TABLE idempotency_key").await.unwrap();
    assert!(!bench().await.error.contains("publishes"));
    world.pool.execute("CREATE PUBLICATION everything FOR ALL TABLES").await.unwrap();
    let said = bench().await;
    let warning = format!(r#"/{} publishes all its tables, in ["everything"]"#, world.database.name());
    assert!(
        said.error.lines().next().unwrap().contains(&warning) && !said.error.contains("Ctrl-C"),
        "{said:?}"
    );
    assert!(said.code == 0 && serde_json::from_str::<Value>(&said.text).is_ok(), "{said:?}");
}

/// `script` of util-linux gives the command a terminal.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn on_a_terminal_the_warning_can_be_answered_with_ctrl_c() {
    use tokio::io::AsyncWriteExt as _;

    let world = World::new().await;
    world.pool.execute("CREATE PUBLICATION everything FOR ALL TABLES").await.unwrap();
    let mut script = Command::new("script");
    script.args(["-qec", r#"exec "$IDEM" conformance"#, "/dev/null"]).env("IDEM", env!("CARGO_BIN_EXE_idem"));
    script.env("SHELL", "/bin/sh").env("DATABASE_URL", world.database.url());
    let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    for words in ["publishes all its tables", "Press Ctrl-C within 10 seconds"] {
        let line = lines.next_line().await.unwrap().unwrap();
        assert!(line.contains(words), "{line}");
    }
    child.stdin.as_mut().unwrap().write_all(b"\x03").await.unwrap();
    while !lines.next_line().await.unwrap().unwrap().contains("idem: interrupted") {}
    assert_eq!(child.wait().await.unwrap().code(), Some(1));
    assert_eq!(trial_schemas(&world).await, 0);
}

#[tokio::test]
async fn a_role_that_may_not_create_a_schema_is_told_so() {
    let server = Postgres::builder().start().await;
    let world = World::of(server.database().await).await;
    let url = world.url_of_role("SELECT").await;
    for command in ["bench", "conformance"] {
        let said = idem(&url, &[command]).await;
        assert!(said.code == 1 && said.error.contains("needs the right CREATE on the database"), "{said:?}");
        assert!(!said.error.contains("at line"), "{said:?}");
    }
}

#[tokio::test]
async fn a_mistake_is_named_before_anything_is_measured() {
    let (world, locked) = tokio::join!(World::new(), Redis::with(&[("requirepass", "right")]));
    let nowhere = world.folder.path().join("missing/chart.svg");
    let redis = format!("redis://:secret@{}", locked.addr());
    let missing = format!("postgres://nobody:secret@{}/missing", idem_test_support::postgres().addr());
    for (arguments, code, cause) in [
        (&["--in-flight", "8,0"][..], 2, "1 to 10000"),
        (&["--each", "2days"], 2, "24 hours"),
        (&["sqlite::memory:"], 2, "a file"),
        (&[&format!("sqlite://{}", nowhere.display())], 1, "cannot create"),
        (&["--demo"], 2, "--demo"),
        (&[&redis], 2, "after --redis"),
        (&["--redis", "secret"], 2, "--redis"),
        (&["--redis", &redis], 1, "--redis"),
        (&["--svg", nowhere.to_str().unwrap()], 1, "cannot write"),
        (&[&world.database.url(), &missing], 1, "cannot connect"),
    ] {
        let said = world.idem(&[&["bench"], arguments].concat()).await;
        assert!(said.code == code && said.error.contains(cause), "{said:?}");
        assert!(!said.error.contains("secret") && !said.error.contains("[1/"), "{said:?}");
    }
    assert_eq!(trial_schemas(&world).await, 0);
}

#[tokio::test]
async fn an_interrupted_run_leaves_nothing() {
    let world = World::new().await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_idem"));
    let file = format!("sqlite://{}/live.db", world.folder.path().display());
    command.args(["bench", &file, &world.database.url(), "--each", "1h"]).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    while !lines.next_line().await.unwrap().unwrap().starts_with("[1/") {}
    assert_eq!(trial_schemas(&world).await, 1);
    assert_eq!(fs::read_dir(&world.folder).unwrap().count(), 1);
    Command::new("kill").arg(child.id().unwrap().to_string()).status().await.unwrap();
    assert_eq!(child.wait().await.unwrap().code(), Some(1));
    assert_eq!(fs::read_dir(&world.folder).unwrap().count(), 0);
    assert_eq!(trial_schemas(&world).await, 0);
}
