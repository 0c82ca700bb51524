//! Freezes a real process before its at-most-once call has sent anything, on each SQL store.

use std::{
    assert_matches, env, fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use idem::{
    BoxError, Effect, Engine, Fingerprint, KeyId, Operation, Policy, PostgresStore, Scope, SqliteStore,
    StoredResponse,
    admin::Admin,
    engine::{Answer, EffectName, RunError},
    worker::{Finding, Worker},
};
use idem_test_support::{patient, postgres};
use sqlx::postgres::PgPoolOptions;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    process::{Child, Command},
    task::yield_now,
    time::sleep,
};

use crate::{ARGUMENTS, case::signal};

const LEASE: Duration = Duration::from_secs(10);
const FREEZE_ME: &str = "the call has begun";

/// The bank is a file with one byte for each transfer.
fn transfers(bank: &Path) -> usize {
    fs::read(bank).map_or(0, |ledger| ledger.len())
}

fn id() -> KeyId {
    KeyId::new(Scope::new("tenant-1").unwrap(), "payout-1".parse().unwrap())
}

/// `connect` is what the call does before it sends its transfer.
async fn transfer(
    mut op: Operation,
    bank: PathBuf,
    connect: impl Future<Output = ()> + Send,
) -> Result<StoredResponse, BoxError> {
    let call = async move |_| {
        connect.await;
        Ok(fs::OpenOptions::new().create(true).append(true).open(bank)?.write_all(b"1")?)
    };
    op.effect("payout", Effect::at_most_once(), call).await?;
    Ok(StoredResponse::new(201, "paid")?)
}

async fn pay<S: Admin + Clone>(
    store: &S,
    bank: &Path,
    connect: impl Future<Output = ()> + Send + 'static,
) -> Result<Answer, RunError<BoxError>> {
    let bank = bank.to_owned();
    let policy = Policy::default().lease(LEASE);
    let work = move |op| transfer(op, bank, connect);
    Engine::new(store.clone()).run(id(), Fingerprint::of("payout").finish(), &policy, work).await
}

/// Waits for the end of the frozen owner's lease, rightly finds that nothing was sent, and pays.
async fn reconcile_and_pay<S: Admin + Clone>(store: &S, bank: &Path) {
    let worker = Worker::new(store)
        .grace(Duration::ZERO)
        .reconcile(EffectName::<()>::new("payout"), async |_| Ok(Finding::DidNotHappen));
    while worker.pass().await.unwrap().settled == 0 {
        sleep(LEASE / 10).await;
    }
    assert_eq!(transfers(bank), 0, "the finding is right");
    assert_matches!(pay(store, bank, async {}).await, Ok(Answer::Executed(_)));
}

struct Frozen(Child);

impl Frozen {
    async fn in_its_call(url: &str, bank: &Path) -> Self {
        let mut process = Command::new(env::current_exe().unwrap())
            .args(["frozen::process", "--exact", "--ignored", "--nocapture"])
            .env(ARGUMENTS, format!("{url}\n{}", bank.display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(process.stdout.as_mut().unwrap()).lines();
        while !lines.next_line().await.unwrap().expect("the process begins its call").contains(FREEZE_ME) {}
        signal(&process, "-STOP").await;
        sleep(LEASE).await;
        Self(process)
    }

    async fn thaw_and_end(mut self) {
        signal(&self.0, "-CONT").await;
        self.0.stdin.take().unwrap().write_all(b"\n").await.unwrap();
        assert!(self.0.wait().await.unwrap().success());
    }
}

async fn another_process_pays_meanwhile<S: Admin + Clone>(store: &S, url: &str) {
    let folder = tempfile::tempdir().unwrap();
    let bank = folder.path().join("ledger");
    let frozen = Frozen::in_its_call(url, &bank).await;
    reconcile_and_pay(store, &bank).await;
    frozen.thaw_and_end().await;
    assert_eq!(transfers(&bank), 1);
}

#[tokio::test]
async fn a_thawed_process_does_not_pay_again_on_postgres() {
    let database = postgres().database().await;
    let store = PostgresStore::with(database.pool(4).await, patient()).await.unwrap();
    store.migrate().await.unwrap();
    another_process_pays_meanwhile(&store, &database.url()).await;
}

#[tokio::test]
async fn a_thawed_process_does_not_pay_again_on_sqlite() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("sqlite://{}", folder.path().join("shop.db").display());
    let store = SqliteStore::connect(&url).await.unwrap();
    store.migrate().await.unwrap();
    another_process_pays_meanwhile(&store, &url).await;
}

#[tokio::test]
async fn a_thawed_call_that_holds_the_only_connection_of_the_pool_is_booked() {
    let database = postgres().database().await;
    let store = PostgresStore::with(database.pool(4).await, patient()).await.unwrap();
    store.migrate().await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let bank = folder.path().join("ledger");
    Frozen::in_its_call(&database.url(), &bank).await.thaw_and_end().await;
    assert_matches!(pay(&store, &bank, async {}).await, Ok(Answer::Replayed(_)));
    assert_eq!(transfers(&bank), 1);
}

/// Blocks the runtime, so that no write of the store begins before the freeze and holds a lock during it.
async fn wait_for_thaw() {
    println!("{FREEZE_ME}");
    io::stdin().read_line(&mut String::new()).unwrap();
    yield_now().await;
}

/// This test program again, started to be frozen.
#[tokio::test]
#[ignore = "the process that is frozen"]
async fn process() {
    let arguments = env::var(ARGUMENTS).unwrap();
    let (url, bank) = arguments.split_once('\n').unwrap();
    let bank = Path::new(bank);
    if !url.starts_with("postgres") {
        return drop(pay(&SqliteStore::connect(url).await.unwrap(), bank, wait_for_thaw()).await);
    }
    let pool = PgPoolOptions::new().max_connections(1).connect(url).await.unwrap();
    let store = PostgresStore::with(pool.clone(), patient()).await.unwrap();
    let connect = async move {
        let _only = pool.acquire().await.unwrap();
        wait_for_thaw().await;
    };
    drop(pay(&store, bank, connect).await);
}
