//! A real process is killed inside its handler. It has the default lease, and these tests wait for its end.

use std::{env, io, process::Stdio, sync::Arc, time::Duration};

use idem::{
    KeyStore,
    prelude::*,
    redis_cache::{Hints, NegativeCache},
    service::Service,
};
use idem_test_kit::{Dialect, TestStore, on_both, on_postgres};
use idem_test_support::redis;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader, Lines},
    process::{Child, ChildStdout, Command},
    sync::mpsc,
};

use crate::{
    keys::{DAY, id},
    server::{Client, FRONTS, Front, Server, Wrapper},
};

on_both! {
    after_a_kill_the_retry_runs_and_a_key_without_one_expires
    twenty_kills_under_load_leave_nothing_for_an_operator
    #[ignore = "the process that is killed"]
    serve
}
on_postgres!(the_same_holds_behind_redis);

const SETTINGS: &str = "REPEATABLE_SETTINGS";
const LISTENING: &str = "listening on ";
const HELD: &str = "a handler is held";
const WARNING: &str = "a repeatable handler has not ended";

#[derive(Clone, Serialize, Deserialize)]
struct Settings {
    front: Front,
    database: String,
    redis: Option<String>,
}

async fn serve<S: TestStore>() {
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(io::stdout).init();
    let settings: Settings = serde_json::from_str(&env::var(SETTINGS).unwrap()).unwrap();
    let store = S::connect(&settings.database).await.unwrap();
    let mut keys: Arc<dyn KeyStore> = Arc::new(store.clone());
    if let Some(url) = &settings.redis {
        let hints = Hints::open(url).unwrap().after(Duration::ZERO).unwrap().always_ask();
        keys = Arc::new(NegativeCache::new(keys, hints));
    }
    let server = Server::start(keys, settings.front, Wrapper::Repeatable, |idem| idem);
    let mut service = Service::new(&server.engine, &store, ());
    // With this grace, the worker takes an operation only once the test has moved the time.
    service.worker(|worker| worker.grace(Duration::from_hours(1)).every(Duration::from_secs(1)));
    service.start();
    println!("{LISTENING}{}", server.client.address());
    let report = async {
        loop {
            server.till.holds().await;
            println!("{HELD}");
        }
    };
    // The input ends with the test.
    let mut input = tokio::io::stdin();
    tokio::select! { () = report => {}, _ = input.read_u8() => {} }
}

struct Process {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
    client: Client,
}

impl Process {
    async fn start<S: TestStore>(settings: &Settings) -> Self {
        let test = match S::DIALECT {
            Dialect::Sqlite => "kills::serve::on_sqlite",
            Dialect::Postgres => "kills::serve::on_postgres",
        };
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--ignored", "--nocapture", "--exact", test]);
        command.env(SETTINGS, serde_json::to_string(settings).unwrap());
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let address = after(&mut lines, LISTENING).await;
        Self { child, lines, client: Client::new(settings.front, address) }
    }

    /// Returns once a handler hangs under this key. On a busy machine, a lease can end before its handler starts.
    async fn hang(&mut self, key: &'static str) {
        let client = self.client.clone();
        tokio::spawn(async move { while client.pay(key, "hang").await != "no response" {} });
        after(&mut self.lines, HELD).await;
    }

    /// Retries as a client does.
    async fn pay(&self, key: &str) -> String {
        loop {
            let response = self.client.pay(key, "201").await;
            if response != "409 in-progress" && !response.starts_with("503 ") {
                return response;
            }
        }
    }
}

/// Reads up to the next line with this text, and returns the rest of that line.
async fn after(lines: &mut Lines<BufReader<ChildStdout>>, text: &str) -> String {
    while let Some(line) = lines.next_line().await.unwrap() {
        if let Some((_, rest)) = line.split_once(text) {
            return rest.to_owned();
        }
    }
    panic!("the server has ended before it has printed {text}");
}

async fn after_a_kill_the_retry_runs_and_a_key_without_one_expires<S: TestStore>() {
    futures_util::future::join_all(FRONTS.map(|front| kill::<S>(front, None))).await;
}

async fn twenty_kills_under_load_leave_nothing_for_an_operator<S: TestStore>() {
    let (store, place) = S::open().await;
    let settings = Settings { front: Front::Axum, database: place.url().to_owned(), redis: None };
    for kill in 0..20 {
        let mut process = Process::start::<S>(&settings).await;
        let (responded, mut responses) = mpsc::unbounded_channel();
        for buyer in 0..16 {
            let (client, responded) = (process.client.clone(), responded.clone());
            tokio::spawn(async move {
                for (order, end) in ["201", "303", "500"].into_iter().cycle().enumerate() {
                    if client.payment(&format!("{kill} {buyer} {order}"), end).send().await.is_err() {
                        return;
                    }
                    let _ = responded.send(());
                }
            });
        }
        for _ in 0..20 + kill {
            responses.recv().await.unwrap();
        }
        process.child.kill().await.unwrap();
    }
    store.elapse(Duration::from_hours(2)).await;
    assert_ne!(store.stuck(1).await.unwrap(), [], "the kills have interrupted requests");
    while Worker::new(&store).pass().await.unwrap().settled > 0 {}
    assert_eq!(store.stuck(10).await.unwrap(), []);
}

async fn the_same_holds_behind_redis<S: TestStore>() {
    futures_util::future::join_all(FRONTS.map(|front| kill::<S>(front, Some(redis().url())))).await;
}

async fn kill<S: TestStore>(front: Front, redis: Option<String>) {
    let (store, place) = S::open().await;
    let settings = Settings { front, database: place.url().to_owned(), redis };
    let mut first = Process::start::<S>(&settings).await;
    first.hang("retried").await;
    first.hang("left").await;
    first.child.kill().await.unwrap();

    let mut second = Process::start::<S>(&settings).await;
    let response = second.pay("retried").await;
    assert!(response.starts_with("201 run "), "{front:?}: {response}");
    assert_eq!(second.pay("retried").await, response);
    assert_eq!(second.client.cancel("left").await, "409 running");

    store.elapse(Duration::from_hours(2)).await;
    let warning = after(&mut second.lines, WARNING).await;
    assert!(warning.contains(&id(front, "left").name()), "{warning}");
    assert_eq!(second.client.cancel("left").await, "409 needs_retry");
    assert_eq!(store.stuck(10).await.unwrap(), []);

    store.elapse(31 * DAY).await;
    Worker::new(&store).pass().await.unwrap();
    assert_eq!(second.client.status("left").await, "200 unknown");
}
