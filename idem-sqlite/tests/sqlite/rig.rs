//! A store with a table of orders, and helpers for the tests.

use std::{env, path::PathBuf, process::Stdio, thread, time::Duration};

use idem_conformance::SqliteHarness;
use idem_core::{
    BoxError, Engine, Fingerprint, KeyId, KeyStore, Operation, Policy, Scope, StoredResponse,
    engine::{Answer, Completed, RunError},
    store::{Claim, ClaimOutcome, ClaimRequest},
};
use idem_sqlite::{Settings, SqliteStore};
use idem_test_helpers::folder_in_memory;
use sqlx::AssertSqlSafe;
use tokio::process::Command;
use tracing::{
    info_span,
    span::{EnteredSpan, Id},
    subscriber::{DefaultGuard, set_default},
};
use tracing_subscriber::{
    Layer, Registry,
    layer::{Context, SubscriberExt as _},
};

pub(crate) const HOUR: Duration = Duration::from_hours(1);
pub(crate) const ORDER: &str = "INSERT INTO orders VALUES (NULL, 'a book')";

pub(crate) struct Rig {
    pub(crate) store: SqliteStore,
    pub(crate) harness: SqliteHarness,
}

impl Rig {
    pub(crate) async fn new() -> Self {
        // A killed process loses nothing that the kernel has, so no test needs a disk.
        let folder = folder_in_memory().unwrap_or_else(env::temp_dir);
        let harness = SqliteHarness::in_folder(folder).await.unwrap();
        let rig = Self { store: harness.sqlite(), harness };
        rig.sql("CREATE TABLE orders (id INTEGER PRIMARY KEY, item TEXT)").await;
        rig
    }

    pub(crate) async fn another(&self, lock_timeout: Duration) -> SqliteStore {
        let settings = Settings::new().lock_timeout(lock_timeout).unwrap();
        SqliteStore::with(self.harness.url().parse().unwrap(), settings).await.unwrap()
    }

    pub(crate) fn file(&self, suffix: &str) -> PathBuf {
        format!("{}{suffix}", self.store.pool().connect_options().get_filename().display()).into()
    }

    pub(crate) async fn sql(&self, sql: &str) {
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(self.store.pool()).await.unwrap();
    }

    pub(crate) async fn count(&self, rows: &str) -> u64 {
        let sql = AssertSqlSafe(format!("SELECT count(*) FROM {rows}"));
        sqlx::query_scalar(sql).fetch_one(self.store.pool()).await.unwrap()
    }

    /// This program again, which runs one ignored test on the same file.
    pub(crate) fn process(&self, test: &str) -> Command {
        let mut command = Command::new(env::current_exe().unwrap());
        command
            .args(["--exact", test, "--ignored", "--nocapture"])
            .env("IDEM_TEST_SQLITE", self.harness.url());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        command
    }
}

/// The store of a process that [`Rig::process`] has started. The process ends with its parent.
pub(crate) async fn inherited() -> SqliteStore {
    inherited_with(Settings::new()).await
}

pub(crate) async fn inherited_with(settings: Settings) -> SqliteStore {
    let url = env::var("IDEM_TEST_SQLITE").unwrap();
    thread::spawn(|| std::process::exit(i32::from(std::io::read_to_string(std::io::stdin()).is_err())));
    SqliteStore::with(url.parse().unwrap(), settings).await.unwrap()
}

pub(crate) fn id(key: &str) -> KeyId {
    KeyId::new(Scope::new(1).unwrap(), key.parse().unwrap())
}

pub(crate) fn request(key: &str) -> ClaimRequest {
    ClaimRequest::new(id(key), Fingerprint::of("test").finish(), HOUR, HOUR).unwrap()
}

pub(crate) fn answer() -> StoredResponse {
    StoredResponse::new(201, "done").unwrap()
}

pub(crate) async fn claim(store: &SqliteStore, key: &str) -> Claim {
    let ClaimOutcome::Claimed(claim) = store.claim(&request(key)).await.unwrap() else { panic!("not free") };
    claim
}

pub(crate) async fn complete(store: &SqliteStore, key: &str) {
    store.complete(&claim(store, key).await, &answer(), HOUR).await.unwrap();
}

pub(crate) async fn is_replayed(store: &SqliteStore, key: &str) -> bool {
    matches!(store.claim(&request(key)).await.unwrap(), ClaimOutcome::Completed(_))
}

pub(crate) async fn run<F>(
    store: impl KeyStore,
    key: &str,
    work: impl FnOnce(Operation) -> F + Send + 'static,
) -> Result<Answer, RunError<BoxError>>
where
    F: Future<Output = Result<Completed, BoxError>> + Send + 'static,
{
    Engine::new(store).run(id(key), Fingerprint::of("test").finish(), &Policy::default(), work).await
}

/// A connection's thread leaves its caller's span after it has ended the statement's results, and before it closes its
/// queue of commands. This layer holds it there.
struct SlowUnwinding;

impl Layer<Registry> for SlowUnwinding {
    fn on_exit(&self, _: &Id, _: Context<'_, Registry>) {
        if thread::panicking() {
            thread::sleep(Duration::from_millis(300));
        }
    }
}

/// Until the guards are dropped, a thread that panics in a statement of this test unwinds slowly.
pub(crate) fn slow_unwinding() -> (EnteredSpan, DefaultGuard) {
    let subscriber = set_default(Registry::default().with(SlowUnwinding));
    // All tasks run on this thread, so the store's own task is in the span too.
    (info_span!("caller").entered(), subscriber)
}
