//! SIGKILL while two processes commit write sets to one file.

use std::collections::HashSet;

use idem_core::{
    BoxError, Effect, Operation, StoredResponse,
    engine::{Answer, Completed},
    outbox::Message,
};
use idem_sqlite::SqliteStore;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    task::JoinSet,
};

use super::{KEYED_ORDER, assert_whole};
use crate::rig::{HOUR, Rig, inherited, run};

/// One charge in 16 fails, so that kills also hit groups that are repeated.
async fn charge(mut op: Operation, store: SqliteStore, key: String) -> Result<Completed, BoxError> {
    op.effect("charge", Effect::keyed(HOUR), async |_| Ok(())).await?;
    let writes = store
        .write_set(op)
        .execute(sqlx::query(KEYED_ORDER).bind(&key))
        .execute_one("UPDATE orders SET item = item WHERE id = last_insert_rowid() AND item NOT LIKE '0%'")
        .emit(Message::new("placed", "text/plain", key.clone())?);
    Ok(writes.complete(StoredResponse::new(201, key)?).await?)
}

#[tokio::test]
#[ignore = "a process that another test kills"]
async fn crowd() {
    let store = inherited().await;
    let buyer = async |store: SqliteStore| {
        loop {
            let key = uuid::Uuid::new_v4().to_string();
            let own = store.clone();
            let item = key.clone();
            if let Ok(Answer::Executed(_)) = run(store.clone(), &key, |op| charge(op, own, item)).await {
                println!("\nconfirmed {key}");
            }
        }
    };
    (0..12).map(|_| buyer(store.clone())).collect::<JoinSet<()>>().join_next().await;
}

#[tokio::test]
async fn after_a_hundred_kills_every_confirmed_charge_has_one_row() {
    let rig = Rig::new().await;
    let fifty_lives = async || {
        let mut confirmed = Vec::new();
        for life in 0..50 {
            let mut crowd = rig.process("write_sets::kills::crowd").spawn().unwrap();
            let mut lines = BufReader::new(crowd.stdout.take().unwrap()).lines();
            let enough = confirmed.len() + 1 + life % 20;
            while confirmed.len() < enough {
                let line = lines.next_line().await.unwrap().unwrap();
                confirmed.extend(line.strip_prefix("confirmed ").map(str::to_owned));
            }
            // Without this pause, each kill would come right after a commit.
            tokio::time::sleep(std::time::Duration::from_millis(fastrand::u64(0..30))).await;
            crowd.kill().await.unwrap();
            while let Some(line) = lines.next_line().await.unwrap() {
                confirmed.extend(line.strip_prefix("confirmed ").map(str::to_owned));
            }
        }
        confirmed
    };
    let (first, second) = tokio::join!(fifty_lives(), fifty_lives());
    let items = sqlx::query_scalar("SELECT item FROM orders").fetch_all(rig.store.pool()).await.unwrap();
    let items: HashSet<String> = items.into_iter().collect();
    assert!(first.iter().chain(&second).all(|key| items.contains(key)));
    assert!(!items.iter().any(|item| item.starts_with('0')));
    assert_whole(&rig, items.len() as u64).await;
    assert_eq!(rig.count("pragma_integrity_check WHERE integrity_check <> 'ok'").await, 0);
}
