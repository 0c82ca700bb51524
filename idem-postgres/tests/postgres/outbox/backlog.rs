//! Long backlogs of one order key.

use idem_core::outbox::{BatchRequest, Cursor, OutboxStore as _, Relay};
use idem_postgres::{PostgresStore, Settings};
use sqlx::postgres::PgPoolOptions;

use super::{Broker, HOUR, ordered, text};
use crate::rig::Rig;

const READ: &str = "SELECT sum(idx_tup_read)::bigint FROM pg_stat_user_indexes
    WHERE indexrelname LIKE '%order_key%' AND relname = 'idempotency_key_outbox'";

/// Lends a store to `work`, and returns the entries of the index of order keys that the server has read so far.
async fn read_after(rig: &Rig, work: impl AsyncFnOnce(PostgresStore)) -> i64 {
    let options = (*rig.direct.connect_options()).clone().application_name("counted");
    let pool = PgPoolOptions::new().connect_lazy_with(options);
    // On a busy machine, a claim can need more than the default to read a large backlog.
    let settings = Settings::new().call_timeout(HOUR).unwrap();
    work(PostgresStore::with(pool.clone(), settings).await.unwrap()).await;
    // A backend reports its counts when it ends.
    pool.close().await;
    rig.until("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'counted' AND datname = current_database()", 0).await;
    rig.count(READ).await
}

/// The entries that the server reads for each message that a relay publishes.
async fn entries(messages: i64, is_analyzed: bool) -> i64 {
    let rig = Rig::new().await;
    // The statistics choose the plan, so they must not change half way.
    rig.sql("ALTER TABLE idempotency_key_outbox SET (autovacuum_enabled = false)").await;
    let before = read_after(&rig, async |store| {
        let mut tx = store.pool().begin().await.unwrap();
        for _ in 0..messages / 100 {
            let batch = (0..100).map(|n| ordered(&(n % 2).to_string(), ""));
            store.outbox().add_all(&mut tx, batch).await.unwrap();
        }
        tx.commit().await.unwrap();
    })
    .await;
    if is_analyzed {
        rig.sql("ANALYZE idempotency_key_outbox").await;
    }
    let mut old = rig.begin().await;
    sqlx::raw_sql("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        .execute(&mut *old)
        .await
        .unwrap();
    let publish = async |store| {
        assert_eq!(Relay::new(store, Broker::new()).pass().await.unwrap().published, messages.unsigned_abs());
    };
    read_after(&rig, publish).await;
    while rig.count(READ).await < before + messages {}
    (rig.count(READ).await - before) / messages
}

#[tokio::test]
async fn a_message_costs_no_more_in_a_long_backlog_beside_an_old_snapshot() {
    for is_analyzed in [true, false] {
        let (short, long) = (entries(1000, is_analyzed).await, entries(10_000, is_analyzed).await);
        println!("{short} and {long} entries for each message");
        assert!(long <= 2 * short, "{short} and {long} entries for each message");
    }
}

#[tokio::test]
async fn a_late_commit_inside_a_backlog_keeps_its_order() {
    let rig = Rig::new().await;
    let mut late = rig.begin().await;
    for name in ["first", "second"] {
        rig.store.outbox().add(&mut late, ordered("k", name)).await.unwrap();
        rig.add(vec![ordered("k", ""); 550]).await;
    }
    let (mut late, mut cursor, mut published) = (Some(late), Cursor::default(), Vec::new());
    loop {
        let request = BatchRequest::new(100, HOUR);
        let Some(batch) = rig.store.claim_messages(&request, &mut cursor).await.unwrap() else { break };
        let ids: Vec<_> = batch.iter().map(|it| it.message().id()).collect();
        rig.store.mark_published(request.token, &ids, HOUR).await.unwrap();
        published.extend(batch.iter().map(|it| text(it.message())));
        if let Some(late) = late.take_if(|_| published.len() >= 400) {
            late.commit().await.unwrap();
        }
    }
    assert_eq!((published.len(), published.concat().as_str()), (1102, "firstsecond"));
}

#[tokio::test]
async fn a_pass_reads_held_messages_only_a_few_times() {
    const HELD: i64 = 120_000;
    const DUE: &str = "SELECT (idx_tup_fetch + seq_tup_read)::bigint FROM pg_stat_user_tables
        WHERE relname = 'idempotency_key_outbox'";
    let rig = Rig::new().await;
    rig.sql(format!(
        "INSERT INTO idempotency_key_outbox
           (id, seq, topic, order_key, content_type, headers, payload, created_at, due_at, dead_at)
         SELECT gen_random_uuid(), n, 't', CASE WHEN n <= {HELD} THEN 'held' END, 'a/b', '\\x01', '', now(),
           now() - CASE WHEN n <= {HELD} THEN interval '1 hour' ELSE '0' END, CASE WHEN n = 1 THEN now() END
         FROM generate_series(1, {HELD} + 1000) n;
         ANALYZE idempotency_key_outbox"
    ))
    .await;
    let began = tokio::time::Instant::now();
    read_after(&rig, async |store| {
        assert_eq!(Relay::new(store, Broker::new()).batch(5).pass().await.unwrap().published, 1000);
    })
    .await;
    rig.until("SELECT n_tup_upd FROM pg_stat_user_tables WHERE relname = 'idempotency_key_outbox'", 2000)
        .await;
    let times = rig.count(DUE).await / HELD;
    // A slow machine reads them again after each minute.
    assert!(times <= 6 + 2 * (began.elapsed().as_secs() / 60).cast_signed(), "{times} times");
}
