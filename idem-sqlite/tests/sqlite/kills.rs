//! SIGKILL before and after each write, and in the middle of writes.

use std::{
    assert_matches,
    collections::BTreeSet,
    env, fs,
    io::Write as _,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use idem_conformance::Harness as _;
use idem_core::{
    BoxError, Effect, Operation,
    engine::{Answer, Completed},
    outbox::Message,
};
use idem_sqlite::SqliteStore;
use idem_test_helpers::Hooked;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
    task::JoinSet,
};

use crate::{
    rig::{HOUR, ORDER, Rig, answer, inherited, is_replayed, run},
    watched::Watched,
};

pub(crate) fn ledger(store: &SqliteStore) -> PathBuf {
    store.pool().connect_options().get_filename().with_file_name("ledger")
}

pub(crate) async fn buy(mut op: Operation, store: SqliteStore) -> Result<Completed, BoxError> {
    store
        .step(&mut op, "draft", async |tx| Ok(sqlx::query(ORDER).execute(&mut **tx).await.map(drop)?))
        .await?;
    let mut ledger = fs::File::options().create(true).append(true).open(ledger(&store))?;
    op.effect("charge", Effect::keyed(6 * HOUR), async |key| {
        Ok(ledger.write_all(format!("{key}\n").as_bytes())?)
    })
    .await?;
    let mut tx = store.begin(op).await?;
    sqlx::query(ORDER).execute(&mut *tx).await?;
    tx.emit(Message::json("charged", "")?).await?;
    Ok(tx.complete(answer()).await?)
}

/// Returns the store of a process that stops before or after a write, where [`kill_at`] wants it.
#[expect(clippy::print_stdout, reason = "the test that kills it reads this")]
pub(crate) fn stopping(store: &SqliteStore) -> Hooked<Watched> {
    let left = AtomicU32::new(env::var("IDEM_TEST_POINT").unwrap().parse().unwrap());
    let hook = move |write: &str, is_done| {
        if left.fetch_sub(1, Ordering::Relaxed) == 0 {
            println!("\nat {write} {is_done}");
            loop {
                std::thread::park();
            }
        }
        Ok(())
    };
    Hooked(Watched(store.clone(), Arc::new(hook)))
}

/// Kills a process at its point with this number, and returns the point's name, or `None` if it has ended before.
pub(crate) async fn kill_at(process: &mut Command, point: usize) -> Option<String> {
    let mut process = process.env("IDEM_TEST_POINT", point.to_string()).spawn().unwrap();
    let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
    loop {
        let line = lines.next_line().await.unwrap()?;
        if line.starts_with("at ") {
            process.kill().await.unwrap();
            return Some(line);
        }
    }
}

#[tokio::test]
#[ignore = "a process that another test kills"]
async fn buyer() {
    let store = inherited().await;
    drop(run(stopping(&store), "k", |op| buy(op, store)).await.unwrap());
}

#[tokio::test]
async fn a_kill_at_any_write_leaves_one_charge_with_its_rows() {
    let mut points = Vec::new();
    loop {
        let rig = Rig::new().await;
        let Some(point) = kill_at(&mut rig.process("kills::buyer"), points.len()).await else { break };
        points.push(point);
        rig.harness.elapse(HOUR).await;
        let store = rig.store.clone();
        let retry = run(store.clone(), "k", |op| buy(op, store)).await.unwrap();
        assert_matches!(retry, Answer::Executed(it) | Answer::Replayed(it) if it == answer(), "{points:?}");
        let charges = fs::read_to_string(ledger(&rig.store)).unwrap().lines().collect::<BTreeSet<_>>().len();
        let counts = (charges, rig.count("orders").await, rig.count("idempotency_key_outbox").await);
        assert_eq!(counts, (1, 2, 1), "{points:?}");
    }
    assert_eq!(points.len(), 10, "claim, step, mark, result and answer: {points:?}");
}

#[tokio::test]
#[ignore = "a process that another test kills"]
async fn crowd() {
    let (store, mut buyers) = (inherited().await, JoinSet::new());
    for _ in 0..8 {
        let store = store.clone();
        buyers.spawn(async move {
            loop {
                let (store, key) = (store.clone(), uuid::Uuid::new_v4().to_string());
                if let Ok(Answer::Executed(_)) = run(store.clone(), &key, |op| buy(op, store)).await {
                    println!("\nanswered {key}");
                }
            }
        });
    }
    buyers.join_next().await;
}

#[tokio::test]
async fn kills_under_load_lose_no_answer_and_split_no_transaction() {
    let rig = Rig::new().await;
    let lives = async || {
        for answers in 1..=10 {
            let mut crowd = rig.process("kills::crowd").spawn().unwrap();
            let (mut lines, mut keys) = (BufReader::new(crowd.stdout.take().unwrap()).lines(), Vec::new());
            while let Some(line) = lines.next_line().await.unwrap() {
                keys.extend(line.strip_prefix("answered ").map(str::to_owned));
                if keys.len() == answers {
                    crowd.start_kill().unwrap();
                }
            }
            assert!(keys.len() >= answers);
            for key in keys {
                assert!(is_replayed(&rig.store, &key).await);
            }
        }
    };
    tokio::join!(lives(), lives());
    let ended = rig.count("idempotency_key WHERE status = 'completed'").await;
    let drafted = rig.count("idempotency_key WHERE instr(recovery_data, 'draft')").await;
    assert_eq!(
        (rig.count("orders").await, rig.count("idempotency_key_outbox").await),
        (drafted + ended, ended)
    );
    assert_eq!(rig.count("pragma_integrity_check WHERE integrity_check <> 'ok'").await, 0);
}
