//! The time and the memory of an audit: `cargo bench -p idem-benches --bench audit`.
//!
//! The arguments `sqlite` and `postgres` choose a store. The bench builds the command `idem` and runs it. Only Linux
//! tells its peak memory.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

mod files;

use std::{
    env, fs,
    path::{Path, PathBuf},
    pin::pin,
    process::{self, Stdio},
    time::Duration,
};

use figures::shop::Shop;
use idem::{PostgresStore, SqliteStore, postgres::Settings};
use idem_test_support::Postgres;
use sqlx::PgPool;
use tokio::{
    process::Command,
    time::{Instant, timeout},
};

fn main() {
    let idem = build();
    figures::run("audit", [100_000, 1_000_000], [1_000, 2_000], async |sizes| {
        let is_asked = |store: &str| env::args().any(|argument| argument == store);
        println!("store     payments  booked ids  seconds  peak MB");
        for payments in sizes {
            let folder = tempfile::tempdir().expect("a folder");
            files::write_export(folder.path(), payments);
            if is_asked("sqlite") || !is_asked("postgres") {
                let url = format!("sqlite://{}/shop.db", folder.path().display());
                let store = SqliteStore::connect(&url).await.expect("a file");
                store.migrate().await.expect("tables");
                Shop::fill(&store, payments).await;
                for booked in [payments, 10 * payments] {
                    measure(&idem, "SQLite", &url, folder.path(), payments, booked).await;
                }
            }
            if is_asked("postgres") || !is_asked("sqlite") {
                let server = Postgres::builder().start().await;
                let database = server.database().await;
                let store = postgres(&database.url()).await;
                store.migrate().await.expect("tables");
                Shop::fill(&store, payments).await;
                sqlx::raw_sql("VACUUM ANALYZE").execute(store.pool()).await.expect("maintenance");
                measure(&idem, "Postgres", &database.url(), folder.path(), payments, payments).await;
            }
        }
    });
}

async fn postgres(url: &str) -> PostgresStore {
    let settings = Settings::new().call_timeout(Duration::from_mins(2)).expect("valid");
    PostgresStore::with(PgPool::connect(url).await.expect("a pool"), settings).await.expect("a store")
}

/// Builds the command with the profile of this bench, and returns its path.
fn build() -> PathBuf {
    let profile = if cfg!(debug_assertions) { "dev" } else { "release" };
    let mut cargo = process::Command::new(env!("CARGO"));
    assert!(cargo.args(["build", "-p", "idem-cli", "--profile", profile]).status().expect("cargo").success());
    let bench = env::current_exe().expect("this program");
    bench.ancestors().find(|it| it.ends_with("build")).expect("the profile's folder").with_file_name("idem")
}

async fn measure(idem: &Path, store: &str, url: &str, folder: &Path, payments: u32, booked: u32) {
    files::write_books(folder, booked);
    let began = Instant::now();
    let mut command = Command::new(idem);
    command.args(files::arguments()).env("DATABASE_URL", url).current_dir(folder);
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the command");
    let (id, mut peak) = (child.id().expect("it runs"), None);
    let mut ended = pin!(child.wait_with_output());
    let output = loop {
        peak = peak_bytes(id).or(peak);
        if let Ok(output) = timeout(Duration::from_millis(10), &mut ended).await {
            break output.expect("its output");
        }
    };
    let seconds = began.elapsed().as_secs_f64();
    let audit: serde_json::Value = serde_json::from_slice(&output.stdout).expect("an audit");
    let findings = audit.get("findings").and_then(|it| it.as_array()).expect("findings");
    assert_eq!(findings.iter().map(|it| &it["cause"]).collect::<Vec<_>>(), ["succeeded"]);
    let megabytes = peak.map_or("-".to_owned(), |bytes| (bytes / 1_000_000).to_string());
    println!("{store:8} {payments:9} {booked:11} {seconds:8.1} {megabytes:>8}");
}

fn peak_bytes(process: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(1024 * line.split_whitespace().next()?.parse::<u64>().ok()?)
}
