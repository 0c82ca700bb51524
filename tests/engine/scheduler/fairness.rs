//! With fewer slots than busy names, the names take turns.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::SeqCst},
    },
};

use idem::{Effect, JobName, Policy, outbox::Relay};
use tokio::time::sleep;

use crate::fixture::{Fixture, MILLISECOND, SECOND};

#[tokio::test(start_paused = true)]
async fn the_name_that_was_served_longest_ago_comes_first() {
    // The relay prefetches the quick jobs, and claims the slow ones one by one.
    for duration in [300 * MILLISECOND, 10 * MILLISECOND] {
        let fixture = Fixture::new();
        let names = ["payout", "invoice", "mail"];
        let mut relay = fixture.relay().concurrency(1);
        for name in names {
            let job = fixture.job(name, duration);
            fixture.queue(&job, 20);
            relay = relay.job(&job);
        }
        relay.pass().await.unwrap();
        let turns: Vec<_> = (0..20).flat_map(|number| names.map(|name| (name, number))).collect();
        assert_eq!(fixture.started(), turns);
    }
}

/// Runs 200 quick mails and five slow payouts in one slot. Returns the most mails that ran in a row while a
/// payout was waiting.
async fn most_mails_in_a_row(fixture: &Fixture, relay: Relay) -> usize {
    let mail = fixture.job("mail", 5 * MILLISECOND);
    let payout = fixture.job("payout", 300 * MILLISECOND);
    fixture.queue(&mail, 200);
    let _worker = fixture.spawn(relay.job(&mail).job(&payout).concurrency(1));
    // By now, the relay prefetches mails.
    sleep(100 * MILLISECOND).await;
    let before = fixture.started().len();
    fixture.queue(&payout, 5);
    sleep(60 * SECOND).await;
    let started = fixture.started().split_off(before);
    assert_eq!(before + started.len(), 205);
    started.split(|(name, _)| *name == "payout").take(5).map(<[_]>::len).max().unwrap()
}

#[tokio::test(start_paused = true)]
async fn jobs_that_are_quicker_than_their_claims_do_not_keep_the_slot() {
    let fixture = Fixture::new();
    let relay = Relay::without_publisher(fixture.outbox.clone().latency(6 * MILLISECOND)).batch(1);
    let mails = most_mails_in_a_row(&fixture, relay).await;
    assert!(mails <= 5, "{mails}");
}

#[tokio::test(start_paused = true)]
async fn prefetched_jobs_do_not_keep_the_last_permit_of_the_engine() {
    let mut fixture = Fixture::new();
    fixture.engine = fixture.engine.max_running(1);
    let mails = most_mails_in_a_row(&fixture, fixture.relay()).await;
    assert!(mails <= 5, "{mails}");
}

#[tokio::test(start_paused = true)]
async fn searches_for_an_idle_name_that_outlast_the_poll_do_not_hold_up_a_backlog() {
    let fixture = Fixture::new();
    let busy = fixture.job("busy", MILLISECOND);
    fixture.queue(&busy, 100);
    let relay = Relay::without_publisher(fixture.outbox.clone().latency(20 * MILLISECOND));
    let _worker = fixture.spawn(relay.job(&busy).job(&fixture.job("idle", SECOND)).every(10 * MILLISECOND));
    sleep(10 * SECOND).await;
    assert_eq!(fixture.started().len(), 100);
}

#[tokio::test(start_paused = true)]
async fn a_call_without_a_timeout_does_not_stop_the_jobs_behind_it_for_good() {
    const ONE_AT_A_TIME: JobName<u32> = JobName::new("payout").concurrency(1);
    let (fixture, paid) = (Fixture::new(), Arc::new(AtomicU32::new(0)));
    let job = ONE_AT_A_TIME.job(&fixture.engine, Arc::clone(&paid), async |mut op, paid, number| {
        let call = async |_| if number == 0 { pending().await } else { Ok(paid.fetch_add(1, SeqCst)) };
        op.effect("pay", Effect::at_most_once(), call).await?;
        Ok(())
    });
    fixture.queue(&job, 3);
    let _worker = fixture.spawn(fixture.relay().job(&job));
    sleep(Policy::MAX_EXECUTION + 5 * 60 * SECOND).await;
    assert_eq!(paid.load(SeqCst), 2);
}
