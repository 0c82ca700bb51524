//! Messages that cannot be published yet do not stop other messages.

use std::{
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use async_trait::async_trait;
use idem_core::{
    BoxError,
    outbox::{MessageId, OutboxStore as _, Outgoing, Publisher, Relay},
};
use sqlx::{AssertSqlSafe, Postgres, Row as _, Transaction};

use super::{Broker, HOUR, message, ordered};
use crate::rig::Rig;

/// Adds `count` messages with the order key "k". Their payloads are their numbers from 0.
async fn of_one_key(rig: &Rig, count: usize) -> Vec<MessageId> {
    rig.add((0..count).map(|n| ordered("k", &n.to_string())).collect()).await
}

#[tokio::test]
async fn a_message_that_failed_is_found_before_those_behind_it() {
    let rig = Rig::new().await;
    let ids = of_one_key(&rig, 30).await;
    let has_failed = AtomicUsize::new(0);
    let broker = Broker::that(move |_| match has_failed.fetch_add(1, Ordering::Relaxed) {
        0 => Err("once".into()),
        _ => Ok(()),
    });
    let relay = rig.relay(&broker).batch(5);
    assert_eq!(relay.pass().await.unwrap().failed, 1);
    let beside = rig.add(vec![message("beside")]).await;
    // The failed message is due again, but later than all messages behind it.
    rig.elapse(HOUR).await;
    assert_eq!(relay.pass().await.unwrap().published, 31);
    let of_key: Vec<_> = broker.ids().into_iter().filter(|id| *id != beside[0]).collect();
    assert_eq!(of_key, ids);
}

#[tokio::test]
async fn messages_of_a_key_that_came_due_in_another_order_go_in_theirs() {
    let rig = Rig::new().await;
    let ids = of_one_key(&rig, 3).await;
    rig.sql("UPDATE idempotency_key_outbox SET due_at = due_at - ascii(convert_from(payload, 'UTF8')) * interval '1 minute'").await;
    let broker = Broker::new();
    assert_eq!(rig.relay(&broker).batch(1).pass().await.unwrap().published, 3);
    assert_eq!(broker.ids(), ids);
}

#[tokio::test]
async fn a_locked_key_delays_no_other_key() {
    let rig = Rig::new().await;
    let ids = of_one_key(&rig, 30).await;
    let beside = rig.add(vec![message("beside"), ordered("l", "too")]).await;
    let mut holder = rig.begin().await;
    let lock = sqlx::query("SELECT FROM idempotency_key_outbox WHERE id = $1 FOR UPDATE");
    lock.bind(ids[0].uuid()).execute(&mut *holder).await.unwrap();
    let broker = Broker::new();
    let relay = rig.relay(&broker).batch(5);
    assert_eq!(relay.pass().await.unwrap().published, 2);
    assert_eq!(broker.ids(), beside);
    holder.rollback().await.unwrap();
    assert_eq!(relay.pass().await.unwrap().published, 30);
    assert_eq!(broker.ids()[2..], ids);
}

/// Counts the pages that the server reads or writes to claim a hundred messages.
async fn pages(rig: &Rig) -> u64 {
    let statements = rig.store.statements();
    let (_, claim) = statements.iter().find(|(name, _)| *name == "outbox_claim").expect("it is there");
    let mut tx = rig.begin().await;
    let prepare = AssertSqlSafe(format!("PREPARE one AS {claim}"));
    sqlx::raw_sql(prepare).execute(&mut *tx).await.unwrap();
    let run = "EXPLAIN (ANALYZE, BUFFERS) EXECUTE one (gen_random_uuid(), 60000000, 100, false, '{}', 0, '{}', '{}', '{}', '{}', NULL)";
    let plan = sqlx::raw_sql(run).fetch_all(&mut *tx).await.unwrap();
    sqlx::raw_sql("DEALLOCATE one").execute(&mut *tx).await.unwrap();
    tx.rollback().await.unwrap();
    let mut lines = plan.iter().map(|row| row.get::<String, _>(0));
    let all = lines.find(|line| line.contains("Buffers: shared")).expect("the first line counts all pages");
    let words = all.split([' ', '=']);
    let after = |what| {
        let number = words.clone().skip_while(|word| *word != what).nth(1);
        number.map_or(0, |number| number.parse::<u64>().unwrap())
    };
    after("hit") + after("read")
}

#[tokio::test]
async fn a_claim_does_not_search_the_table_for_each_message_of_a_busy_key() {
    let rig = Rig::new().await;
    rig.sql(
        "INSERT INTO idempotency_key_outbox
           (id, seq, topic, order_key, content_type, headers, payload, created_at, due_at, published_at, expires_at)
         SELECT gen_random_uuid(), n, 'test', 'k', 'text/plain', '\\x01', 'x', now(), now(), p, p
         FROM generate_series(1, 7000) AS n, LATERAL (SELECT CASE WHEN n <= 5000 THEN now() END) AS by (p);
         ANALYZE idempotency_key_outbox",
    )
    .await;
    let (enough, next) = (5000, pages(&rig).await);
    assert!(next < enough, "{next} pages, with 5000 published messages and 2000 due ones");
    rig.sql(
        "UPDATE idempotency_key_outbox SET due_at = due_at + interval '1 hour'
         WHERE seq = (SELECT min(seq) FROM idempotency_key_outbox WHERE published_at IS NULL)",
    )
    .await;
    let stopped = pages(&rig).await;
    assert!(stopped < enough, "{stopped} pages, with 2000 messages behind a failed one");
}

/// Publishing to this broker unlocks a row, and adds another message until a message with the key "k" arrives.
struct EndlessBroker {
    rig: Arc<Rig>,
    held: Mutex<Option<Transaction<'static, Postgres>>>,
    left: AtomicUsize,
}

impl fmt::Debug for EndlessBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Spring")
    }
}

#[async_trait]
impl Publisher for EndlessBroker {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        let held = self.held.lock().unwrap().take();
        if let Some(held) = held {
            held.rollback().await?;
        }
        if message.order_key().is_some() {
            self.left.store(0, Ordering::Relaxed);
        } else if self.left.load(Ordering::Relaxed) > 0 {
            self.left.fetch_sub(1, Ordering::Relaxed);
            self.rig.add(vec![super::message("one more")]).await;
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_key_continues_in_the_same_pass_after_a_short_lock() {
    let rig = Arc::new(Rig::new().await);
    let ids = of_one_key(&rig, 2).await;
    rig.add(vec![message("beside")]).await;
    let mut holder = rig.begin().await;
    let lock = sqlx::query("SELECT FROM idempotency_key_outbox WHERE id = $1 FOR UPDATE");
    lock.bind(ids[0].uuid()).execute(&mut *holder).await.unwrap();
    let spring =
        EndlessBroker { rig: Arc::clone(&rig), held: Mutex::new(Some(holder)), left: AtomicUsize::new(100) };
    let report = Relay::new(rig.store.clone(), spring).pass().await.unwrap();
    assert!(report.published < 20, "the key waited for {} others", report.published);
    assert_eq!(rig.store.outbox_depth().await.unwrap().waiting, 0);
}
