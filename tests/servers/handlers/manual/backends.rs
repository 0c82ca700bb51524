//! The choice of a store at run time, from docs/guides/backends.md.

use std::{sync::Arc, time::Duration};

use idem::{
    prelude::*,
    redis_cache::{Hints, NegativeCache},
    service::{Backend, Running, Service},
    testing::SqliteHarness,
};
use idem_test_support::{Postgres, Redis};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::rig::{A_DAY, Checked};

handlers_of!("rustdoc_backends");

const PAYOUT: JobName<u64> = JobName::new("payout");
const PATIENCE: Duration = Duration::from_mins(1);

async fn pay_out(mut op: Operation, bank: UnboundedSender<u64>, cents: u64) -> Result<(), BoxError> {
    Ok(op.effect("pay", A_DAY, async |_| Ok(bank.send(cents)?)).await?)
}

/// Starts a process. Returns it with the payments that it makes.
async fn start(url: &str, redis_url: Option<&str>) -> Result<(Running, UnboundedReceiver<u64>), BoxError> {
    let (bank, payments) = unbounded_channel();
    let (engine, mut service) = choose(url, redis_url, bank).await?;
    assert_eq!(format!("{engine:?}").contains("NegativeCache"), redis_url.is_some());
    service.job(PAYOUT, pay_out);
    Ok((service.start(), payments))
}

/// Checks that a queued job runs, and that its key survives a restart, with and without the cache.
async fn runs_each_queued_job_once(url: &str, queue: impl AsyncFn(Message) -> Checked) -> Checked {
    let redis = Redis::own().await;
    let redis_url = redis.url();
    for (key, redis_url) in [("plain", None), ("cached", Some(redis_url.as_str()))] {
        let (running, mut payments) = start(url, redis_url).await?;
        queue(PAYOUT.message(key, 500)?).await?;
        assert_eq!(tokio::time::timeout(PATIENCE, payments.recv()).await?, Some(500));
        assert_eq!(running.stop(PATIENCE).await, 0);

        let (restarted, later_payments) = start(url, redis_url).await?;
        restarted.job(PAYOUT).run(key, 500).await?;
        restarted.stop(PATIENCE).await;
        assert!(payments.is_empty() && later_payments.is_empty(), "{key}: paid twice");
    }
    Ok(())
}

#[tokio::test]
async fn a_queued_job_runs_on_sqlite_with_and_without_the_cache() -> Checked {
    let harness = SqliteHarness::new().await?;
    let store = harness.sqlite();
    let queue = async |message| {
        let mut tx = store.pool().begin().await?;
        store.outbox().add(&mut tx, message).await?;
        Ok(tx.commit().await?)
    };
    runs_each_queued_job_once(harness.url(), queue).await
}

#[tokio::test]
async fn a_queued_job_runs_on_postgres_with_and_without_the_cache() -> Checked {
    // The guide checks the store, which the shared server would fail.
    let server = Postgres::builder().setting("fsync", "on").start().await;
    let store = PostgresStore::connect(&server.url()).await?;
    let queue = async |message| {
        let mut tx = store.pool().begin().await?;
        store.outbox().add(&mut tx, message).await?;
        Ok(tx.commit().await?)
    };
    runs_each_queued_job_once(&server.url(), queue).await
}

#[tokio::test]
async fn memory_keeps_a_key_only_until_a_restart() -> Checked {
    for _process in 0..2 {
        let (running, payments) = start("memory", None).await?;
        running.job(PAYOUT).run("same", 500).await?;
        running.job(PAYOUT).run("same", 500).await?;
        assert_eq!(payments.len(), 1);
        running.stop(PATIENCE).await;
    }
    Ok(())
}

#[tokio::test]
async fn a_database_that_cannot_be_opened_is_not_replaced_by_memory() -> Checked {
    let folder = tempfile::tempdir()?;
    let no_file = format!("sqlite://{}/missing/shop.db", folder.path().display());
    let no_database = format!("postgres://nobody@{}/missing", idem_test_support::postgres().addr());
    for url in [no_file, no_database] {
        assert!(choose(&url, None, ()).await.is_err(), "{url}");
    }
    Ok(())
}
