//! The file has the commits and no swept answer, and its log stays short.

use std::{fs, path::Path, process::Command, time::Duration};

use idem_conformance::Harness as _;
use idem_core::{KeyStore as _, StoredResponse, admin::Admin as _};
use idem_sqlite::SqliteStore;
use tokio::time::{sleep, timeout};

use crate::rig::{HOUR, Rig, claim, complete, is_replayed};

/// In another process, since closing the file here would end SQLite's locks.
fn read(file: &Path) -> Vec<u8> {
    Command::new("cat").arg(file).output().unwrap().stdout
}

async fn has_key_without_its_log(file: &Path, key: &str) -> bool {
    let copy = file.with_extension("copy");
    fs::write(&copy, read(file)).unwrap();
    let store = SqliteStore::connect(&format!("sqlite://{}", copy.display())).await.unwrap();
    !store.needs_migration().await.unwrap() && is_replayed(&store, key).await
}

fn log(rig: &Rig) -> u64 {
    rig.file("-wal").metadata().unwrap().len()
}

pub(crate) async fn until_the_log_is_empty(rig: &Rig) {
    let waiting = async {
        while log(rig) > 0 {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_secs(50), waiting).await.unwrap();
}

#[tokio::test]
async fn an_idle_store_has_every_key_in_the_file() {
    let rig = Rig::new().await;
    complete(&rig.store, "k").await;
    until_the_log_is_empty(&rig).await;
    assert!(has_key_without_its_log(&rig.file(""), "k").await);
    complete(&rig.store, "later").await;
}

#[tokio::test]
async fn a_dropped_store_leaves_every_key_in_the_file() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("keys.db");
    let store = SqliteStore::connect(&format!("sqlite://{}", file.display())).await.unwrap();
    store.migrate().await.unwrap();
    // While a connection is open, SQLite itself makes no last checkpoint.
    let _open = store.pool().acquire().await.unwrap();
    complete(&store, "k").await;
    drop(store);
    assert!(has_key_without_its_log(&file, "k").await);
}

#[tokio::test]
async fn swept_answers_cannot_be_read_in_the_file() {
    let rig = Rig::new().await;
    for key in 0..300 {
        // In one page, and in several.
        let answer = StoredResponse::new(201, "a secret ".repeat(1 + key * key % 1000)).unwrap();
        rig.store.complete(&claim(&rig.store, &key.to_string()).await, &answer, HOUR).await.unwrap();
    }
    until_the_log_is_empty(&rig).await;
    let secrets = || String::from_utf8_lossy(&read(&rig.file(""))).matches("secret").count();
    assert!(secrets() > 300);
    rig.harness.elapse(2 * HOUR).await;
    assert_eq!(rig.store.sweep(1000).await.unwrap(), 300);
    until_the_log_is_empty(&rig).await;
    assert_eq!(secrets(), 0);
}

/// A read is open at each commit, so SQLite by itself would never start the log again.
#[tokio::test]
async fn the_log_is_emptied_beside_reads_that_overlap() {
    let rig = Rig::new().await;
    let begin = async || {
        let mut read = rig.store.pool().begin().await.unwrap();
        sqlx::raw_sql("SELECT count(*) FROM idempotency_key_meta").execute(&mut *read).await.unwrap();
        read
    };
    let mut read = begin().await;
    let reading = async {
        loop {
            sleep(Duration::from_millis(30)).await;
            std::mem::replace(&mut read, begin().await).rollback().await.unwrap();
        }
    };
    let writing = async {
        rig.sql("INSERT INTO orders VALUES (NULL, zeroblob(70000000))").await;
        let mut keys = 0..;
        // SQLite's own limit for the size would leave 64 MiB.
        while log(&rig) > 32 << 20 {
            complete(&rig.store, &keys.next().unwrap().to_string()).await;
        }
    };
    let both = async {
        tokio::select! { () = reading => {}, () = writing => {} }
    };
    timeout(Duration::from_mins(2), both).await.unwrap();
}
