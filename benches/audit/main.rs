//! The time and the memory of an audit: `cargo bench -p idem-benches --bench audit`.
//!
//! The arguments `sqlite` and `postgres` choose a store. Each audit runs in a process of its own, whose peak memory
//! only Linux tells.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

mod files;

use std::{env, fs, path::Path, time::Duration};

use figures::shop::Shop;
use idem::{PostgresStore, SqliteStore, postgres::Settings};
use idem_console::Desk;
use idem_test_support::Postgres;
use sqlx::PgPool;
use tokio::{process::Command, time::Instant};

/// With these two, the bench makes one audit, and prints its seconds and megabytes.
const URL: &str = "IDEM_BENCH_AUDIT_URL";
const FOLDER: &str = "IDEM_BENCH_AUDIT_FOLDER";

fn main() {
    if let (Ok(url), Ok(folder)) = (env::var(URL), env::var(FOLDER)) {
        return tokio::runtime::Runtime::new().expect("a runtime").block_on(audit(&url, folder.as_ref()));
    }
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
                    measure("SQLite", &url, folder.path(), payments, booked).await;
                }
            }
            if is_asked("postgres") || !is_asked("sqlite") {
                let server = Postgres::builder().start().await;
                let database = server.database().await;
                let store = postgres(&database.url()).await;
                store.migrate().await.expect("tables");
                Shop::fill(&store, payments).await;
                sqlx::raw_sql("VACUUM ANALYZE").execute(store.pool()).await.expect("maintenance");
                measure("Postgres", &database.url(), folder.path(), payments, payments).await;
            }
        }
    });
}

async fn postgres(url: &str) -> PostgresStore {
    let settings = Settings::new().call_timeout(Duration::from_mins(2)).expect("valid");
    PostgresStore::with(PgPool::connect(url).await.expect("a pool"), settings).await.expect("a store")
}

async fn measure(store: &str, url: &str, folder: &Path, payments: u32, booked: u32) {
    files::write_books(folder, booked);
    let mut child = Command::new(env::current_exe().expect("this program"));
    let output = child.env(URL, url).env(FOLDER, folder).output().await.expect("it runs");
    assert!(output.status.success(), "{output:?}");
    print!("{store:8} {payments:9} {booked:11} {}", String::from_utf8_lossy(&output.stdout));
}

async fn audit(url: &str, folder: &Path) {
    let desk = if url.starts_with("sqlite") {
        Desk::new(SqliteStore::connect(url).await.expect("a file"))
    } else {
        Desk::new(postgres(url).await)
    };
    let began = Instant::now();
    let audit = desk.audit(files::open(folder), "idem", |_| {}).await.expect("an audit");
    assert_eq!(audit.findings.iter().map(|it| it.cause).collect::<Vec<_>>(), ["succeeded"]);
    let megabytes = peak_bytes().map_or("-".to_owned(), |bytes| (bytes / 1_000_000).to_string());
    println!("{:8.1} {megabytes:>8}", began.elapsed().as_secs_f64());
}

fn peak_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(1024 * line.split_whitespace().next()?.parse::<u64>().ok()?)
}
