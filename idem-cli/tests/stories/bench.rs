//! `idem bench` compares stores, and leaves the user's data alone.

use idem_test_support::Redis;
use tokio::io::AsyncBufReadExt as _;

use super::{BufReader, Command, Stdio, Value, World, fs};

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
    assert!(said.error.contains("] postgres+redis, 4 in flight"), "{said:?}");
    assert_eq!(fs::read_to_string(chart).unwrap().matches("<circle").count(), rows.len());
    assert_eq!(fs::read_to_string(file).unwrap(), "SQLite would refuse to open this");
    assert_eq!(fs::read_dir(&world.folder).unwrap().count(), 2, "the file and the chart");
    assert_eq!(trial_schemas(&world).await, 0);
}

#[tokio::test]
async fn without_a_store_it_measures_the_database() {
    let said = World::new().await.idem(&["bench", "--each", "0s", "--in-flight", "1", "--json"]).await;
    let json: Value = serde_json::from_str(&said.text).unwrap();
    assert_eq!(json["text"].as_str().unwrap().matches("postgres").count(), 3, "{said:?}");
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
