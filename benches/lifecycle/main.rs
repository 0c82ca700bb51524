//! How copying and erasing grow with the number of records: `cargo bench -p idem-benches --bench lifecycle`.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

use std::{
    env, fs,
    process::{Command, Stdio},
    time::Duration,
};

use idem::{
    Fingerprint, KeyId, KeyStore as _, MemoryStore, PostgresStore, Scope, SqliteStore, StoredResponse,
    admin::{
        Admin,
        copy::{self, Row, StoredMessage},
    },
    conformance::SqliteHarness,
    store::{ClaimOutcome, ClaimRequest, Key, OperationId, Record},
};
use idem_test_support::Postgres;
use tokio::time::Instant;
use uuid::Uuid;

/// Each with its name, and the stores that it uses: the first file, Postgres, or the second file.
const STEPS: [(&str, &str, &[usize]); 5] = [
    ("copy from SQLite to Postgres", "copy", &[0, 1]),
    ("copy from Postgres to SQLite", "copy", &[1, 2]),
    ("erase all on Postgres", "bench", &[1]),
    // The first file has its rows in the order of time, and a copy in that of their keys.
    ("erase all on SQLite", "bench", &[0]),
    ("erase another scope on SQLite", "other", &[2]),
];

fn main() {
    if let Ok(step) = env::var("IDEM_BENCH_STEP") {
        return tokio::runtime::Runtime::new().expect("a runtime").block_on(take_step(&step));
    }
    figures::run("lifecycle", ("on", 100_000), ("off", 200), async |(fsync, records)| {
        let server = Postgres::builder().setting("fsync", fsync).start().await;
        let (few, many) = (measure(&server, records).await, measure(&server, 10 * records).await);
        println!(
            "for {records} records and ten times as many: seconds, their ratio, and the peak of memory in MB"
        );
        for ((name, ..), ([seconds, peak], [more_seconds, more_peak])) in
            STEPS.iter().zip(few.into_iter().zip(many))
        {
            let ratio = more_seconds / seconds;
            println!("{name:30} {seconds:6.1} {more_seconds:6.1} {ratio:6.1} {peak:6.0} {more_peak:6.0}");
        }
    });
}

/// Each step has a process of its own, so that its memory is not that of the steps before it.
async fn measure(server: &Postgres, records: usize) -> [[f64; 2]; STEPS.len()] {
    let database = server.database().await;
    PostgresStore::new(database.pool(2).await).await.expect("a store").migrate().await.expect("tables");
    let [first, second] =
        [SqliteHarness::new().await, SqliteHarness::new().await].map(|it| it.expect("a file"));
    fill(&first.sqlite(), records).await;
    let urls = [first.url(), &database.url(), second.url()];
    STEPS.map(|(_, what, stores)| {
        let expected = if what == "other" { 0 } else { records };
        let urls: Vec<_> = stores.iter().filter_map(|at| urls.get(*at).copied()).collect();
        let mut child = Command::new(env::current_exe().expect("this program"));
        child
            .env("IDEM_BENCH_STEP", format!("{what}\n{expected}\n{}", urls.join("\n")))
            .stderr(Stdio::inherit());
        let said = String::from_utf8(child.output().expect("it runs").stdout).expect("text");
        let (seconds, peak) = said.trim().split_once(' ').expect("the step ends");
        [seconds, peak].map(|figure| figure.parse().expect("a number"))
    })
}

async fn open(url: &str) -> Box<dyn Admin> {
    if url.starts_with("sqlite:") {
        return Box::new(SqliteStore::connect(url).await.expect("a store"));
    }
    Box::new(PostgresStore::connect(url).await.expect("a store"))
}

/// Prints the seconds, and the peak of the resident memory in MB, which is 0 except on Linux.
async fn take_step(step: &str) {
    let began = Instant::now();
    let (expected, records) = match step.lines().collect::<Vec<_>>()[..] {
        ["copy", expected, from, to] => {
            let copied = copy::run(&*open(from).await, &*open(to).await, |_, _, _| ()).await.expect("a copy");
            (expected, copied.first().map_or(0, |it| it.added))
        }
        [scope, expected, url] => {
            let erased = open(url)
                .await
                .erase_scope(&Scope::new(scope).expect("a scope"), false)
                .await
                .expect("an erase");
            assert_eq!(erased.messages, erased.records / 10);
            (expected, erased.records)
        }
        _ => panic!("no step"),
    };
    assert_eq!(records.to_string(), expected);
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak =
        status.split("VmHWM:").nth(1).and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    println!("{} {}", began.elapsed().as_secs_f64(), peak.unwrap_or(0) / 1024);
}

/// One scope with random keys and answers of 200 bytes, stored over a day. Every tenth operation has a published message.
async fn fill(store: &dyn Admin, records: usize) {
    let (memory, scope, day) =
        (MemoryStore::new(), Scope::new("bench").expect("a scope"), Duration::from_hours(24));
    let id = || KeyId::new(scope.clone(), Key::new(&Uuid::new_v4().to_string()).expect("a key"));
    let request = ClaimRequest::new(id(), Fingerprint::of("bench").finish(), day, day).expect("a request");
    let Ok(ClaimOutcome::Claimed(claim)) = memory.claim(&request).await else { panic!("the key is new") };
    memory
        .complete(&claim, &StoredResponse::new(201, vec![b'x'; 200]).expect("an answer"), day)
        .await
        .expect("it ends");
    let model = memory.find(&request.id).await.expect("a read").expect("a record");
    let pages = u32::try_from(records / 200).expect("a million");
    for page in 0..pages {
        let operations: Vec<_> = (0..200).map(|_| OperationId::random()).collect();
        let later = day * page / pages;
        let (created_at, expires_at) = (model.created_at + later, model.expires_at + later);
        let record = |&operation| {
            Row::Record(Record { id: id(), operation, created_at, expires_at, ..model.clone() }.into())
        };
        let message = |&operation| {
            let mut it = StoredMessage::default();
            (it.id, it.operation, it.payload) = (Uuid::new_v4(), Some(operation), vec![b'x'; 200].into());
            (it.topic, it.content_type) = ("ordered".to_owned(), "text/plain".to_owned());
            (it.published_at, it.expires_at) = (Some(model.created_at), Some(model.expires_at));
            Row::Message(it.into())
        };
        store.import_rows(&operations.iter().map(record).collect::<Vec<_>>()).await.expect("records");
        store
            .import_rows(&operations.iter().step_by(10).map(message).collect::<Vec<_>>())
            .await
            .expect("messages");
    }
}
