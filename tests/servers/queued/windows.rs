//! A relay gets past a backlog that one claim cannot read in time.
//!
//! Here the server cancels each claim that reads too many rows, as its timeout would. `real_sizes.rs` has
//! the real timeout.

mod real_sizes;
mod site;

use std::time::Duration;

use idem::{
    PostgresStore,
    error::StoreErrorKind,
    outbox::{BatchRequest, Cursor, Message, OutboxStore as _, Relay},
    postgres::Settings,
    worker::Worker,
};
use idem_test_support::{Fault, Proxy, contains, postgres};

use crate::{
    fakes::Receiver,
    shop::{patient, until},
};
use site::{Backlog, Site};

/// It is large enough for a watermark.
const MESSAGES: i64 = 5000;
const ROWS_PER_CLAIM: u32 = 1000;

/// Puts a view in the outbox's place, which counts the rows that a claim reads.
const LIMIT_CLAIMS: &str = "
    CREATE SEQUENCE timeouts; CREATE SEQUENCE windows;
    CREATE FUNCTION may_read(most int) RETURNS bool LANGUAGE plpgsql COST 0.001 AS $$
    DECLARE rows int := coalesce(nullif(current_setting('claim.rows', true), ''), '0')::int + 1;
    BEGIN
      IF strpos(current_query(), 'first_of_key') = 0 THEN RETURN true; END IF;
      PERFORM set_config('claim.rows', rows::text, true);
      IF rows = 1 AND strpos(current_query(), '$12') > 0 THEN PERFORM nextval('windows'); END IF;
      IF rows > most THEN PERFORM nextval('timeouts'); RAISE query_canceled; END IF;
      RETURN true;
    END $$;
    ALTER TABLE idempotency_key_outbox RENAME TO messages";

async fn limited(rows: u32) -> Site {
    let site = Site::open(idem_test_support::patient()).await;
    site.sql(LIMIT_CLAIMS).await;
    site.sql(format!("CREATE VIEW idempotency_key_outbox AS SELECT * FROM messages WHERE may_read({rows})"))
        .await;
    site
}

async fn counted(site: &Site, sequence: &str) -> i64 {
    site.count(format!("SELECT CASE WHEN is_called THEN last_value ELSE 0 END FROM {sequence}")).await
}

#[tokio::test]
async fn one_pass_runs_the_payouts_behind_messages_that_it_cannot_take() {
    for backlog in [Backlog::Events, Backlog::MissingJob, Backlog::DeadLetter, Backlog::FailingJobs] {
        let site = limited(ROWS_PER_CLAIM).await;
        site.fill(backlog, MESSAGES).await;
        site.queue_payouts(5).await;
        site.relay().pass().await.unwrap();
        site.assert_paid_once(5).await;
        assert!(counted(&site, "timeouts").await > 0, "{backlog:?}");
    }
}

#[tokio::test]
async fn payouts_run_beside_renewals_that_are_due_at_the_same_instant() {
    let site = limited(ROWS_PER_CLAIM).await;
    site.fill(Backlog::Renewals, MESSAGES).await;
    site.queue_payouts(5).await;
    site.sql("UPDATE messages SET due_at = now() - interval '1 hour'").await;
    let worker = Worker::new(&site.store).with(site.relay()).spawn();
    until(async || site.booked().await.len() == 5).await;
    worker.stop(Duration::from_mins(1)).await;
    site.assert_paid_once(5).await;
    let renewed = site.count("SELECT count(*) FROM messages WHERE published_at IS NOT NULL").await;
    assert!(renewed < MESSAGES - i64::from(ROWS_PER_CLAIM), "the payouts have waited for {renewed} renewals");
}

#[tokio::test]
async fn other_events_and_payouts_pass_the_backlog_of_a_failing_topic() {
    let site = limited(ROWS_PER_CLAIM).await;
    let receiver = Receiver::default();
    site.fill(Backlog::Events, MESSAGES).await;
    // The relay tries new messages of a failing topic at once, and those that have failed only now and then.
    site.sql("UPDATE messages SET error = 'the receiver is down'").await;
    let relay = patient(Relay::new(site.store.clone(), receiver.clone()).job(&site.payout));
    let worker = Worker::new(&site.store).with(relay.every(Duration::from_millis(10))).spawn();
    site.queue_payouts(5).await;
    for topic in ["first", "second"] {
        site.emit(Message::json(topic, "").unwrap()).await;
        until(async || receiver.topics().iter().any(|it| it == topic)).await;
    }
    until(async || site.booked().await.len() == 5).await;
    worker.stop(Duration::from_mins(1)).await;
    site.assert_paid_once(5).await;
    assert_eq!(receiver.topics().iter().filter(|it| *it != "down").count(), 2);
    assert!(counted(&site, "timeouts").await > 0);
}

#[tokio::test]
async fn two_relays_keep_the_order_of_payouts_that_are_scattered_through_the_backlog() {
    for shares_store in [true, false] {
        let site = limited(ROWS_PER_CLAIM).await;
        site.fill(Backlog::DeadLetter, MESSAGES).await;
        site.scatter_ordered_payouts().await;
        let own = PostgresStore::with(site.database.pool(8).await, idem_test_support::patient()).await;
        let other = if shares_store { site.store.clone() } else { own.unwrap() };
        site.run_ordered_payouts([site.store.clone(), other]).await;
    }
}

#[tokio::test]
async fn only_a_backlog_that_is_too_large_is_read_in_windows() {
    let site = limited(ROWS_PER_CLAIM).await;
    let windows_for_a_payout = async |number| {
        let before = counted(&site, "windows").await;
        site.queue_payout(number).await;
        assert_eq!(site.relay().pass().await.unwrap().published, 1);
        counted(&site, "windows").await - before
    };
    assert_eq!(windows_for_a_payout(0).await, 0);
    site.fill(Backlog::DeadLetter, MESSAGES).await;
    assert!(windows_for_a_payout(1).await > 0);
    site.sql("DELETE FROM messages").await;
    windows_for_a_payout(2).await;
    assert_eq!(windows_for_a_payout(3).await, 0);
    site.assert_paid_once(4).await;
}

#[tokio::test]
async fn a_caller_of_the_store_gets_each_message_and_then_none() {
    let site = limited(ROWS_PER_CLAIM).await;
    site.fill(Backlog::DeadLetter, MESSAGES).await;
    // Every 20th message is free, and there are three at each due time.
    site.sql(
        "UPDATE messages SET order_key = CASE WHEN seq % 20 > 0 THEN order_key END,
           due_at = to_timestamp(1e9 + seq / 3) WHERE published_at IS NULL",
    )
    .await;
    let mut cursor = Cursor::default();
    let mut claimed = 0;
    let request = || BatchRequest::new(7, Duration::from_hours(1));
    while let Some(batch) = site.store.claim_messages(&request(), &mut cursor).await.unwrap() {
        claimed += batch.len();
    }
    assert_eq!(claimed, 250);
    assert_eq!(site.count("SELECT count(*) FROM messages WHERE tries = 1").await, 250);
}

#[tokio::test]
async fn the_error_names_the_timeout_if_the_smallest_window_fails_too() {
    let site = limited(10).await;
    site.fill(Backlog::DeadLetter, MESSAGES).await;
    let error = site.relay().pass().await.unwrap_err();
    assert_eq!(error.kind(), StoreErrorKind::Unavailable);
    assert!(["call_timeout", "backlog"].iter().all(|word| error.to_string().contains(word)), "{error}");
}

/// Behind a pooler, the server has no timeout of its own.
#[tokio::test]
async fn a_claim_without_a_reply_fails_its_pass_and_a_later_one_reads_windows() {
    let site = limited(ROWS_PER_CLAIM).await;
    site.fill(Backlog::DeadLetter, MESSAGES).await;
    site.queue_payouts(5).await;
    let proxy = Proxy::to(postgres().addr()).await;
    let settings = Settings::new().call_timeout(Duration::from_secs(5)).unwrap();
    let store = PostgresStore::with(proxy.pool(&site.database, 8).await, settings).await.unwrap();
    let _held = proxy.next(contains("first_of_key"), Fault::Hold);
    let relay = Relay::without_publisher(store).job(&site.payout);
    assert_eq!(relay.pass().await.unwrap_err().kind(), StoreErrorKind::Unknown);
    // On a busy machine, another claim can time out too, and keep its messages for a lease.
    until(async || relay.pass().await.is_ok() && site.booked().await.len() == 5).await;
    site.assert_paid_once(5).await;
}
