//! After a vacuum of a drained outbox, the planner takes the indexes of waiting messages for empty.

use sqlx::{AssertSqlSafe, Connection as _, PgConnection, Row as _};

use crate::rig::Rig;

/// How statements are planned on the store's own connections, and behind a pooler.
const PLANNERS: [&str; 2] = [
    "SET plan_cache_mode = force_generic_plan; SET enable_seqscan = off; SET enable_bitmapscan = off;
     SET enable_hashjoin = off; SET enable_mergejoin = off",
    "SET plan_cache_mode = force_custom_plan",
];

/// Returns an outbox that was vacuumed with so many waiting messages `left`. Since then it has got 5,000
/// messages for tomorrow, and a due one with the order key "k".
async fn vacuumed(left: u32) -> Rig {
    const INSERT: &str = "INSERT INTO idempotency_key_outbox
          (id, seq, topic, content_type, headers, payload, order_key, created_at, due_at)
        SELECT gen_random_uuid(), n, 't', 'a/b', '\\x01', ''";
    let rig = Rig::new().await;
    rig.sql(format!(
        "ALTER TABLE idempotency_key_outbox SET (autovacuum_enabled = false);
         {INSERT}, NULL, now(), now() FROM generate_series(1, 20000) n;
         UPDATE idempotency_key_outbox SET published_at = now(), expires_at = now()"
    ))
    .await;
    rig.sql(format!("{INSERT}, NULL, now(), now() FROM generate_series(1, {left}) n")).await;
    rig.sql("VACUUM ANALYZE idempotency_key_outbox").await;
    rig.sql(format!(
        "{INSERT}, NULL, at, at FROM generate_series(1, 5000) n, (SELECT now() + interval '1 day') t (at);
         {INSERT}, 'k', now(), now() FROM generate_series(1, 1) n"
    ))
    .await;
    rig
}

async fn assert_reads_few_rows(rig: &Rig, name: &str, values: &str) {
    let statements = rig.store.statements();
    let (_, text) = statements.iter().find(|(it, _)| *it == name).expect("it is there");
    for planner in PLANNERS {
        // The counts of a new connection begin at zero.
        let mut connection = PgConnection::connect_with(&rig.database.options()).await.unwrap();
        let script = format!(
            "BEGIN; {planner}; PREPARE one AS {text}; EXECUTE one ({values});
             SELECT idx_tup_fetch + seq_tup_read FROM pg_stat_xact_user_tables WHERE relname = 'idempotency_key_outbox';
             ROLLBACK"
        );
        let rows = sqlx::raw_sql(AssertSqlSafe(script)).fetch_all(&mut connection).await.unwrap();
        let read: i64 = rows.last().unwrap().get(0);
        assert!((1..200).contains(&read), "{name} ({values}) has read {read} rows after {planner}");
    }
}

#[tokio::test]
async fn a_claim_reads_no_message_of_tomorrow() {
    let rig = vacuumed(0).await;
    for skips_dead_letters in [false, true] {
        let values = format!(
            "gen_random_uuid(), 60000000, 100, {skips_dead_letters}, '{{}}', 0, '{{}}', '{{}}', '{{}}', '{{}}', NULL"
        );
        assert_reads_few_rows(&rig, "outbox_claim", &values).await;
    }
}

#[tokio::test]
async fn the_first_message_of_an_order_key_is_found_without_reading_the_others() {
    assert_reads_few_rows(&vacuumed(0).await, "outbox_first_due", "'{k}', true").await;
}

#[tokio::test]
async fn a_count_of_due_messages_reads_no_message_of_tomorrow() {
    assert_reads_few_rows(&vacuumed(3).await, "outbox_count_due", "9000000000000000, 0, 2000").await;
}

#[tokio::test]
async fn a_list_of_jobs_reads_only_its_window() {
    assert_reads_few_rows(&vacuumed(0).await, "waiting_jobs", "0, 0, gen_random_uuid(), NULL, 100, 10").await;
}
