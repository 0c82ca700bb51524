//! A route without idem, whose SQLite file the store shares. `.ci/docs` checks that docs/guides/existing.md
//! quotes this file.

use std::{assert_matches, time::Duration};

use idem::{prelude::*, sqlite::Settings};
use sqlx::{Sqlite, SqlitePool, Transaction};
use tempfile::TempDir;

use crate::rig::Checked;

async fn begin(pool: &SqlitePool) -> sqlx::Result<Transaction<'static, Sqlite>> {
    let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?; // in place of `pool.begin()`
    sqlx::query("SELECT balance FROM accounts").fetch_one(&mut *tx).await?;
    Ok(tx)
}

/// An application that has paid 500 cents, and has yet to book them.
struct Wallet {
    url: String,
    pool: SqlitePool,
    _folder: TempDir,
}

impl Wallet {
    async fn new() -> Result<Self, BoxError> {
        let folder = tempfile::tempdir()?;
        let url = format!("sqlite://{}/wallet.db?mode=rwc", folder.path().display());
        let pool = SqlitePool::connect(&url).await?;
        sqlx::raw_sql("CREATE TABLE accounts AS SELECT 500 AS balance").execute(&pool).await?;
        Ok(Self { url, pool, _folder: folder })
    }

    async fn add_store(&self) -> Result<SqliteStore, BoxError> {
        let store = SqliteStore::connect(&self.url).await?;
        store.migrate().await?;
        Ok(store)
    }

    async fn balance(&self) -> sqlx::Result<i64> {
        sqlx::query_scalar("SELECT balance FROM accounts").fetch_one(&self.pool).await
    }
}

async fn book(mut tx: Transaction<'_, Sqlite>) -> sqlx::Result<()> {
    sqlx::query("UPDATE accounts SET balance = balance - 500").execute(&mut *tx).await?;
    tx.commit().await
}

/// Stands for any converted route.
async fn write_a_key(store: &SqliteStore) -> Result<(), JobError> {
    Job::new(&Engine::new(store.clone()), "other", async |_, ()| Ok(())).run("key", ()).await
}

#[tokio::test]
async fn a_plain_begin_loses_its_booking_if_idem_writes_after_its_read() -> Checked {
    let wallet = Wallet::new().await?;
    let store = wallet.add_store().await?;
    let mut tx = wallet.pool.begin().await?;
    sqlx::query("SELECT balance FROM accounts").fetch_one(&mut *tx).await?;
    write_a_key(&store).await?;
    let error = book(tx).await.unwrap_err();
    assert!(error.to_string().contains("database is locked"), "{error}");
    assert_eq!(wallet.balance().await?, 500);
    Ok(())
}

#[tokio::test]
async fn the_begin_of_the_guide_keeps_its_booking() -> Checked {
    let wallet = Wallet::new().await?;
    let store = wallet.add_store().await?;
    // Its write ends before the booking goes on, whether it gets the lock or not.
    let settings = Settings::new().lock_timeout(Duration::from_millis(100))?;
    let impatient = SqliteStore::with(wallet.url.parse()?, settings).await?;
    let tx = begin(&wallet.pool).await?;
    let meanwhile = write_a_key(&impatient).await;
    book(tx).await?;
    assert_eq!(wallet.balance().await?, 0);
    assert_matches!(meanwhile, Err(JobError::Retry(_)));
    Ok(write_a_key(&store).await?)
}

#[tokio::test]
async fn the_store_switches_the_file_to_wal_for_good() -> Checked {
    let wallet = Wallet::new().await?;
    let mode = async || {
        let pool = SqlitePool::connect(&wallet.url).await?;
        sqlx::query_scalar::<_, String>("PRAGMA journal_mode").fetch_one(&pool).await
    };
    assert_eq!(mode().await?, "delete");
    drop(wallet.add_store().await?);
    assert_eq!(mode().await?, "wal");
    Ok(())
}
