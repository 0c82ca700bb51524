//! The SQLite file of a release: as a killed process leaves it, after a checkpoint that a reader held back.

use std::{fs, path::Path, process::Command};

use idem::{SqliteStore, admin::Admin as _, sqlite::Settings};
use idem_test_kit::TestStore as _;
use sqlx::{ConnectOptions as _, sqlite::SqliteConnectOptions};
use tempfile::TempDir;

use crate::{
    release::{Release, repository},
    shop::{Shop, Trouble, id},
};

const FILES: [&str; 2] = ["shop.db", "shop.db-wal"];

/// Moves every time, so that the file is as old as when it was copied.
const REJUVENATE: &str = "
UPDATE idempotency_key SET claimed_at = claimed_at + $1, lease_until = lease_until + $1,
  repeat_until = iif(repeat_until = -1, -1, repeat_until + $1), created_at = created_at + $1,
  ended_at = ended_at + $1, expires_at = expires_at + $1;
UPDATE idempotency_key_inbox SET received_at = received_at + $1, expires_at = expires_at + $1;
UPDATE idempotency_key_outbox SET created_at = created_at + $1, due_at = due_at + $1,
  published_at = published_at + $1, expires_at = expires_at + $1, dead_at = dead_at + $1";

impl Shop<SqliteStore> {
    pub(crate) async fn open(folder: &Path) -> Self {
        let options = SqliteConnectOptions::new().filename(folder.join("shop.db")).create_if_missing(true);
        let store = SqliteStore::with(options, Settings::new()).await.unwrap();
        store.migrate().await.unwrap();
        Self::of(store)
    }

    pub(crate) async fn save(&self, folder: &Path, release: &Release) {
        self.store.texts("VACUUM").await;
        let run = async |sql| sqlx::raw_sql(sql).execute(self.store.pool()).await.unwrap();
        run("PRAGMA wal_checkpoint(TRUNCATE)").await;
        self.ask("refund-before-the-read", Trouble::None).await;
        run("CREATE TABLE orders (item TEXT)").await;
        let mut read = self.store.pool().begin().await.unwrap();
        sqlx::raw_sql("SELECT * FROM orders").execute(&mut *read).await.unwrap();
        self.ask("refund-only-in-the-log", Trouble::None).await;
        run("INSERT INTO orders VALUES ('a book'); PRAGMA wal_checkpoint(PASSIVE)").await;
        // In another process, since closing the files here would end SQLite's locks.
        assert!(
            Command::new("cp")
                .args(FILES)
                .arg(&release.folder)
                .current_dir(folder)
                .status()
                .unwrap()
                .success()
        );
    }
}

impl Release {
    /// The first release had no SQLite store.
    pub(crate) fn has_file(&self) -> bool {
        self.is_at_least("0.1.1")
    }

    fn copy_file(&self) -> TempDir {
        let folder = tempfile::tempdir().unwrap();
        for name in FILES {
            fs::copy(self.folder.join(name), folder.path().join(name)).unwrap();
        }
        folder
    }

    /// A shop on a migrated copy of the file.
    pub(crate) async fn open_file(&self) -> (Shop<SqliteStore>, TempDir) {
        let folder = self.copy_file();
        let shop = Shop::open(folder.path()).await;
        let age = sqlx::query_scalar("SELECT unixepoch() * 1000000 - written_at FROM idempotency_key_meta");
        let age: i64 = age.fetch_one(shop.store.pool()).await.unwrap();
        sqlx::query(REJUVENATE).bind(age).execute(shop.store.pool()).await.unwrap();
        (shop, folder)
    }
}

/// 0.1.1 refused every write to a file that is no database without its log.
#[tokio::test]
async fn the_file_on_which_0_1_1_stopped_serves_with_every_key() {
    let release = Release { folder: repository().join("tests/compat/releases/0.1.1"), is_new: false };
    let folder = release.copy_file();
    let alone = SqliteConnectOptions::new().filename(folder.path().join("shop.db")).immutable(true);
    let read = async {
        sqlx::raw_sql("SELECT * FROM idempotency_key_meta").execute(&mut alone.connect().await?).await
    };
    assert!(read.await.unwrap_err().to_string().contains("malformed"));

    let (shop, _folder) = release.open_file().await;
    shop.store.check().await.unwrap();
    assert!(shop.ask("order-new", Trouble::None).await.starts_with("201"));
    let retries = fs::read_to_string(release.folder.join("sqlite-retries.txt")).unwrap();
    let keys: Vec<_> = retries.lines().filter_map(|line| Some(line.split_once(" retry 1")?.0)).collect();
    assert!(keys.contains(&"refund-only-in-the-log"));
    for key in keys {
        assert!(shop.store.find(&id(key)).await.unwrap().is_some(), "{key}");
    }
    assert_eq!(shop.store.texts("PRAGMA integrity_check").await, ["ok"]);
}
