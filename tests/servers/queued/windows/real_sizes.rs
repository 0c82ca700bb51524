//! Backlogs of the sizes at which one claim takes too long, with the default settings.

use std::time::Duration;

use idem::{PostgresStore, outbox::Relay, postgres::Settings, worker::Worker};
use idem_test_support::Pooler;
use sqlx::postgres::PgPoolOptions;
use tokio::time::Instant;

use super::site::{Backlog, Site};
use crate::{fakes::Receiver, shop::until};

/// Returns a store with a direct connection, and one behind the pooler.
async fn stores(site: &Site, pooler: &Pooler) -> [(&'static str, PostgresStore); 2] {
    let direct = PostgresStore::with(site.database.pool(8).await, Settings::new()).await;
    let indirect = PostgresStore::new(PgPoolOptions::new().connect_lazy_with(pooler.options())).await;
    [("directly", direct.unwrap()), ("behind PgBouncer", indirect.unwrap())]
}

/// Runs five payouts behind the backlog with each store, first without statistics, and then with them.
async fn payouts_run_behind(backlog: Backlog, messages: i64, relay: impl Fn(&Site, PostgresStore) -> Relay) {
    let site = Site::open(idem_test_support::patient()).await;
    site.fill(backlog, messages).await;
    let pooler = Pooler::to(&site.database).await;
    let mut payouts = 0;
    for statistics in ["without", "with"] {
        for (way, store) in stores(&site, &pooler).await {
            for _ in 0..5 {
                site.queue_payout(payouts).await;
                payouts += 1;
            }
            let began = Instant::now();
            let worker = Worker::new(&site.store).with(relay(&site, store)).spawn();
            until(async || site.count("SELECT count(*) FROM payouts").await >= payouts).await;
            println!("{messages} of {backlog:?}, {way}, {statistics} statistics: {:.1?}", began.elapsed());
            worker.stop(Duration::from_mins(1)).await;
            site.assert_paid_once(payouts).await;
        }
        site.sql("ANALYZE idempotency_key_outbox").await;
    }
}

#[tokio::test]
#[ignore = "slow: `tests/verification/run backlogs`"]
async fn payouts_run_behind_a_dead_letter_among_many_order_keys() {
    payouts_run_behind(Backlog::DeadLetter, 250_000, Site::relay_on).await;
}

#[tokio::test]
#[ignore = "slow: `tests/verification/run backlogs`"]
async fn payouts_run_behind_failing_jobs() {
    payouts_run_behind(Backlog::FailingJobs, 1_000_000, Site::relay_on).await;
}

#[tokio::test]
#[ignore = "slow: `tests/verification/run backlogs`"]
async fn payouts_run_while_the_broker_is_down() {
    let relay = |site: &Site, store| Relay::new(store, Receiver::default()).job(&site.payout);
    payouts_run_behind(Backlog::Events, 4_000_000, relay).await;
}

#[tokio::test]
#[ignore = "slow: `tests/verification/run backlogs`"]
async fn payouts_run_behind_jobs_that_no_relay_has() {
    payouts_run_behind(Backlog::MissingJob, 6_000_000, Site::relay_on).await;
}

#[tokio::test]
#[ignore = "slow: `tests/verification/run backlogs`"]
async fn payouts_run_beside_renewals_that_are_due_at_once() {
    payouts_run_behind(Backlog::Renewals, 6_000_000, Site::relay_on).await;
}

#[tokio::test]
#[ignore = "slow: `tests/verification/run backlogs`"]
async fn two_relays_run_ordered_payouts_inside_a_backlog() {
    let site = Site::open(idem_test_support::patient()).await;
    site.fill(Backlog::DeadLetter, 250_000).await;
    site.sql("ANALYZE idempotency_key_outbox").await;
    site.scatter_ordered_payouts().await;
    // So a payout ends, and frees the next one of its key, while a walk is already past that one.
    site.sql(
        "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.5); RETURN NULL; END';
         CREATE TRIGGER slow AFTER INSERT ON payouts EXECUTE FUNCTION slow()",
    )
    .await;
    let pooler = Pooler::to(&site.database).await;
    let stores = stores(&site, &pooler).await.map(|(_, store)| store);
    let began = Instant::now();
    site.run_ordered_payouts(stores).await;
    println!("60 ordered payouts inside a backlog, with two relays: {:.1?}", began.elapsed());
}
