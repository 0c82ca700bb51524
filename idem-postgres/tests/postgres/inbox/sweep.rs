//! One sweep for all tables: which rows it deletes, which ones it keeps, and what other sessions may do meanwhile.

use std::time::Duration;

use idem_core::{admin::Admin, outbox::Message, worker::Worker};
use idem_postgres::{PostgresStore, Settings};

use super::{LEDGER, deliver};
use crate::{
    races::together,
    rig::{Rig, patient, pool},
};

const MARKERS: &str = "SELECT count(*) FROM idempotency_key_inbox";

/// Markers that expired an hour ago.
async fn expired_markers(rig: &Rig, count: u32) {
    rig.sql(format!(
        "INSERT INTO idempotency_key_inbox SELECT 'ledger', 'old-' || n, now() - interval '2 hours',
         now() - interval '1 hour' FROM generate_series(1, {count}) n"
    ))
    .await;
}

/// Keys that are a year old. The ended ones have expired.
async fn old_keys(rig: &Rig, status: &str, repeat_until: &str, count: u32) {
    let ended = if status == "in_progress" { "NULL" } else { "past" };
    rig.sql(format!(
        "INSERT INTO idempotency_key SELECT 'tenant', '{status}-{repeat_until}-' || n, gen_random_uuid(),
         gen_random_uuid(), 1, decode(repeat('01', 33), 'hex'), '{status}', 1, 0, past, past, '{repeat_until}', NULL,
         NULL, NULL, NULL, NULL, NULL, NULL, past, {ended}, past + interval '1 day', false, ''
         FROM generate_series(1, {count}) n, (SELECT now() - interval '1 year') AS t (past)"
    ))
    .await;
}

#[tokio::test]
async fn a_sweep_deletes_only_ended_rows_of_any_age() {
    let rig = Rig::ledger().await;
    old_keys(&rig, "in_progress", "infinity", 2).await;
    old_keys(&rig, "in_progress", "-infinity", 3).await;
    old_keys(&rig, "failed", "infinity", 4).await;
    expired_markers(&rig, 5).await;
    assert_eq!(rig.deliver("paid-1").await.ok(), Some(true));
    let mut tx = rig.begin().await;
    let messages = ["waiting", "dead"].map(|topic| Message::json(topic, &1).unwrap());
    rig.store.outbox().add_all(&mut tx, messages).await.expect("they are added");
    tx.commit().await.unwrap();
    rig.sql(
        "UPDATE idempotency_key_outbox SET created_at = created_at - interval '1 year', due_at = due_at - interval '1 year',
         dead_at = CASE topic WHEN 'dead' THEN now() - interval '1 year' END",
    )
    .await;
    assert_eq!(Worker::new(&rig.store).pass().await.unwrap().swept, 9);
    let unpublished = "SELECT count(*) FROM idempotency_key_outbox WHERE published_at IS NULL";
    assert_eq!(rig.count(unpublished).await, 2, "unpublished messages are never swept");
    assert_eq!(rig.count("SELECT count(*) FROM idempotency_key WHERE status = 'in_progress'").await, 3);
    let stuck = rig.store.stuck(10).await.unwrap();
    assert_eq!(
        (stuck.len(), stuck.iter().filter(|it| it.in_doubt).count()),
        (3, 3),
        "the two bare claims have ended"
    );
    assert_eq!(rig.count(MARKERS).await, 1);
    assert_eq!(rig.deliver("paid-1").await.ok(), Some(false), "the remaining marker is the current one");
    assert_eq!(rig.effects("paid-1").await, 1, "a sweep must not touch business rows");
}

#[tokio::test]
async fn an_inbox_is_swept_by_its_own_retention() {
    let rig = Rig::ledger_with(patient()).await;
    let brief = Settings::new().inbox_retention(Duration::from_mins(1)).unwrap();
    let brief = PostgresStore::with(pool(&rig.database, 1), brief).await.expect("a store");
    assert_eq!(deliver(&brief, "mailer", "paid-1").await.ok(), Some(true));
    assert_eq!(rig.deliver("paid-1").await.ok(), Some(true));
    for (aged, swept, mailer, ledger) in [
        (Duration::from_secs(50), 0, false, false),
        (Duration::from_secs(10), 1, true, false),
        (Duration::from_hours(35 * 24) - Duration::from_secs(70), 1, true, false),
        (Duration::from_secs(10), 1, false, true),
    ] {
        rig.elapse(aged).await;
        assert_eq!(rig.store.sweep(100).await.ok(), Some(swept), "after {aged:?} more");
        assert_eq!(deliver(&brief, "mailer", "paid-1").await.ok(), Some(mailer), "after {aged:?} more");
        assert_eq!(rig.deliver("paid-1").await.ok(), Some(ledger), "after {aged:?} more");
    }
}

#[tokio::test]
async fn a_batch_is_bounded_over_all_tables() {
    let rig = Rig::ledger().await;
    old_keys(&rig, "failed", "infinity", 10).await;
    expired_markers(&rig, 10).await;
    assert_eq!(rig.store.sweep(0).await.ok(), Some(0));
    let mut batches = Vec::new();
    for _ in 0..4 {
        batches.push(rig.store.sweep(7).await.expect("a sweep"));
    }
    assert_eq!(batches, [7, 7, 6, 0], "a batch that is not full is the last one");
}

#[tokio::test]
async fn a_flood_of_keys_does_not_keep_the_inbox_from_being_swept() {
    let rig = Rig::ledger().await;
    expired_markers(&rig, 5).await;
    for _ in 0..2 {
        old_keys(&rig, "failed", "infinity", 10).await;
        assert_eq!(rig.store.sweep(5).await.ok(), Some(5));
        rig.sql("DELETE FROM idempotency_key").await;
    }
    assert_eq!(rig.count(MARKERS).await, 0);
    // Many markers do not keep the keys from being swept either.
    old_keys(&rig, "failed", "infinity", 5).await;
    for _ in 0..2 {
        expired_markers(&rig, 10).await;
        assert_eq!(rig.store.sweep(5).await.ok(), Some(5));
        rig.sql("DELETE FROM idempotency_key_inbox").await;
    }
    assert_eq!(rig.count("SELECT count(*) FROM idempotency_key").await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_workers_share_the_sweep_of_twenty_thousand_rows() {
    let rig = Rig::ledger().await;
    old_keys(&rig, "failed", "infinity", 10_000).await;
    old_keys(&rig, "in_progress", "-infinity", 100).await;
    expired_markers(&rig, 10_000).await;
    assert_eq!(rig.deliver("paid-1").await.ok(), Some(true));
    let workers = together(2, |_| {
        let pool = pool(&rig.database, 1);
        async move {
            let store = PostgresStore::new(pool).await.expect("a store");
            Worker::new(&store).pass().await.expect("two workers do not disturb each other").swept
        }
    });
    let mut swept = workers.await.into_iter().sum::<u64>();
    // A pass stops after a batch that is not full. The other worker may have locked the missing rows of this batch.
    swept += Worker::new(&rig.store).pass().await.unwrap().swept;
    assert_eq!(swept, 20_000, "each row once");
    assert_eq!((rig.count(MARKERS).await, rig.count("SELECT count(*) FROM idempotency_key").await), (1, 100));
}

#[tokio::test]
async fn a_sweep_skips_a_locked_marker() {
    let rig = Rig::ledger().await;
    expired_markers(&rig, 1).await;
    let mut holder = rig.direct.begin().await.unwrap();
    let sql = "UPDATE idempotency_key_inbox SET expires_at = clock_timestamp() + interval '1 hour'";
    sqlx::query(sql).execute(&mut *holder).await.unwrap();
    let impatient = rig.database.options().options([("lock_timeout", "100ms")]);
    let impatient = PostgresStore::new(sqlx::PgPool::connect_lazy_with(impatient)).await.expect("a store");
    assert_eq!(impatient.sweep(100).await.ok(), Some(0));
    holder.commit().await.unwrap();
    assert_eq!(impatient.sweep(100).await.ok(), Some(0));
    assert_eq!(rig.count(MARKERS).await, 1);
}

#[tokio::test]
async fn a_redelivery_waits_for_the_sweep_of_its_marker_and_gets_its_outcome() {
    let rig = Rig::ledger().await;
    for commits in [true, false] {
        expired_markers(&rig, 1).await;
        let mut sweep = rig.direct.begin().await.unwrap();
        sqlx::query("DELETE FROM idempotency_key_inbox").execute(&mut *sweep).await.unwrap();
        let store = rig.store.clone();
        let again = tokio::spawn(async move { deliver(&store, LEDGER, "old-1").await });
        rig.blocked(1).await;
        if commits {
            sweep.commit().await.unwrap();
        } else {
            sweep.rollback().await.unwrap();
        }
        assert_eq!(again.await.unwrap().ok(), Some(commits), "only a deleted marker is forgotten");
        rig.sql("DELETE FROM idempotency_key_inbox").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sweep_never_deletes_the_marker_of_the_delivery_that_it_races() {
    let rig = Rig::ledger().await;
    for round in 0..40 {
        expired_markers(&rig, 1).await;
        let race = together(6, |number| {
            let store = rig.store.clone();
            async move {
                if number < 2 {
                    return (store.sweep(100).await.expect("a sweep"), 0);
                }
                (0, u64::from(deliver(&store, LEDGER, "old-1").await.expect("no error")))
            }
        });
        let (swept, first) = race.await.into_iter().fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1));
        assert!(first <= swept && swept <= 1, "round {round}: {first} first deliveries after {swept} sweeps");
        let live = "SELECT count(*) FROM idempotency_key_inbox WHERE expires_at > clock_timestamp()";
        assert_eq!(rig.count(live).await.unsigned_abs(), first, "round {round}: its marker is kept");
        rig.sql("DELETE FROM idempotency_key_inbox").await;
    }
}
