//! Leases are renewed while the work runs, and a lost lease is noticed in time.

use std::{assert_matches, sync::Arc, time::Duration};

use idem::{
    Operation,
    admin::Admin,
    conformance::Call,
    engine::{Answer, Ending},
    error::StoreErrorKind,
};
use tokio::sync::Notify;

use crate::rig::{LEASE, Ran, Rig, Setup, executed, id, pay, resumable};

/// A run whose work waits until the test lets it pay. The work reports when its claim may be lost.
struct Slow {
    run: tokio::task::JoinHandle<Ran>,
    go: Arc<Notify>,
    lost: Arc<tokio::sync::Semaphore>,
}

impl Slow {
    async fn start(rig: &Rig, way: Setup) -> Self {
        let (go, lost) = (Arc::new(Notify::new()), Arc::new(tokio::sync::Semaphore::new(0)));
        let (wait, tell, rig) = (Arc::clone(&go), Arc::clone(&lost), rig.clone());
        let before = rig.runs();
        let counted = rig.clone();
        let run = tokio::spawn(async move {
            rig.run(way, async move |op: Operation| {
                let mut got = false;
                loop {
                    tokio::select! {
                        () = wait.notified() => break,
                        () = op.lost(), if !got => { got = true; tell.add_permits(1); }
                    }
                }
                pay(op).await
            })
            .await
        });
        counted.started(before + 1).await;
        Self { run, go, lost }
    }

    fn is_lost(&self) -> bool {
        self.lost.available_permits() > 0
    }

    async fn finish(self) -> Ran {
        self.go.notify_one();
        self.run.await.expect("no panic")
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_owner_keeps_its_lease() {
    let rig = Rig::new();
    let slow = Slow::start(&rig, resumable()).await;
    for _ in 0..10 {
        rig.elapse(LEASE / 2).await;
        assert_matches!(rig.run_on(&rig.other(), resumable(), pay).await, Ok(Answer::InProgress { .. }));
    }
    assert!(!slow.is_lost());
    // 150 s of work, with one renewal about every 10 s.
    assert!((14..=16).contains(&rig.faulty.seen(Call::Renew)), "{}", rig.faulty.seen(Call::Renew));
    assert!(executed(&slow.finish().await, "paid"));
}

#[tokio::test(start_paused = true)]
async fn one_failed_renewal_is_no_lost_lease() {
    let rig = Rig::new();
    let slow = Slow::start(&rig, resumable()).await;
    rig.faulty.fail(Call::Renew, StoreErrorKind::Unavailable);
    rig.faulty.lose_request(Call::Renew);
    rig.faulty.lose_reply(Call::Renew);
    rig.elapse(LEASE * 2).await;
    assert!(!slow.is_lost());
    assert!(executed(&slow.finish().await, "paid"));
}

#[tokio::test(start_paused = true)]
async fn renewals_that_fail_tell_the_work_before_the_lease_can_have_ended() {
    let rig = Rig::new();
    let slow = Slow::start(&rig, resumable()).await;
    for _ in 0..100 {
        rig.faulty.fail(Call::Renew, StoreErrorKind::Unavailable);
    }
    while !slow.is_lost() {
        assert!(rig.clock.now() < rig.record().await.lease_until, "the lease ended unnoticed");
        rig.elapse(Duration::from_millis(250)).await;
    }
    assert!(rig.clock.now() < rig.record().await.lease_until, "told after the lease had ended");
    // No other request took the key over, so the fence is still current.
    assert!(executed(&slow.finish().await, "paid"));
}

#[tokio::test(start_paused = true)]
async fn the_owner_counts_its_lease_from_when_it_asked_and_not_from_the_reply() {
    let rig = Rig::new();
    let mut claim = rig.faulty.hold_reply(Call::Claim);
    for _ in 0..100 {
        rig.faulty.fail(Call::Renew, StoreErrorKind::Unavailable);
    }
    let starting = tokio::spawn({
        let rig = rig.clone();
        async move { Slow::start(&rig, resumable().settle_within(LEASE)).await }
    });
    claim.arrived().await;
    rig.elapse(LEASE * 2 / 3).await;
    claim.release();
    let slow = starting.await.expect("no panic");
    while !slow.is_lost() {
        assert!(rig.clock.now() < rig.record().await.lease_until, "the lease ended unnoticed");
        rig.elapse(Duration::from_millis(250)).await;
    }
    assert!(executed(&slow.finish().await, "paid"));
}

#[tokio::test(start_paused = true)]
async fn a_takeover_is_noticed_by_the_next_renewal() {
    let rig = Rig::new();
    let slow = Slow::start(&rig, resumable()).await;
    // The host was paused: the store's clock ran, and this process's clock did not.
    rig.clock.advance(LEASE);
    assert!(executed(&rig.run_on(&rig.other(), resumable(), pay).await, "paid"));
    rig.elapse(LEASE / 2).await;
    assert!(slow.is_lost());
    assert_matches!(slow.finish().await, Ok(Answer::InProgress { .. }));
}

#[tokio::test(start_paused = true)]
async fn max_execution_ends_the_renewals() {
    let rig = Rig::new();
    let slow = Slow::start(&rig, resumable().max_execution(LEASE * 2)).await;
    rig.elapse(LEASE * 2).await;
    assert!(slow.is_lost());
    rig.elapse(LEASE * 2).await;
    assert!(rig.store.stuck(10).await.expect("memory answers").iter().any(|stuck| stuck.id == id()));
    assert!(executed(&rig.run_on(&rig.other(), resumable(), pay).await, "paid"), "taken over");
    assert_matches!(slow.finish().await, Ok(Answer::InProgress { .. }));
}

#[tokio::test(start_paused = true)]
async fn a_renewal_is_answered_before_the_end_is_sent() {
    let rig = Rig::new();
    let slow = Slow::start(&rig, resumable()).await;
    let renewal = rig.faulty.hold(Call::Renew);
    rig.elapse(LEASE / 2).await;
    slow.go.notify_one();
    rig.elapse(Duration::from_secs(1)).await;
    assert_eq!(rig.faulty.seen(Call::Complete), 0, "the end waits for the renewal's answer");
    renewal.release();
    assert!(executed(&slow.run.await.expect("no panic"), "paid"));
}

#[tokio::test(start_paused = true)]
async fn a_renewal_without_an_answer_delays_the_end_no_longer_than_any_call() {
    const WITHIN: Duration = Duration::from_secs(2);
    let rig = Rig::new();
    let slow = Slow::start(&rig, resumable().settle_within(WITHIN)).await;
    let _held = rig.faulty.hold(Call::Renew);
    rig.elapse(LEASE / 3).await;
    slow.go.notify_one();
    rig.elapse(WITHIN + Duration::from_secs(1)).await;
    assert!(slow.run.is_finished());
}

/// A transaction that hangs keeps the record locked. The engine no longer waits for its run.
#[tokio::test(start_paused = true)]
async fn max_execution_is_over_though_a_transaction_is_open() {
    let mut rig = Rig::new();
    rig.engine = rig.engine.max_running(1);
    let hangs = tokio::spawn({
        let rig = rig.clone();
        async move {
            rig.run(resumable().max_execution(LEASE), async |op: Operation| {
                let _open = op.join_transaction().await?;
                std::future::pending::<crate::rig::Result<Ending>>().await
            })
            .await
        }
    });
    rig.started(1).await;
    rig.elapse(LEASE + Duration::from_secs(1)).await;
    assert_eq!(rig.engine.drain(Duration::ZERO).await, 0);
    hangs.abort();
}

#[tokio::test(start_paused = true)]
async fn a_renewal_never_takes_a_key_back() {
    let rig = Rig::new();
    let slow = Slow::start(&rig, resumable()).await;
    rig.clock.advance(LEASE);
    let other = rig.other();
    assert_matches!(
        rig.run_on(&other, resumable(), async |_| Ok(Ending::Unfinished)).await,
        Ok(Answer::Unfinished)
    );
    let released = rig.record().await;
    rig.elapse(LEASE).await;
    assert_eq!(rig.record().await, released, "renewals of the old owner change nothing");
    assert_matches!(slow.finish().await, Ok(Answer::InProgress { .. }));
    assert_eq!(rig.record().await, released);
}

#[tokio::test(start_paused = true)]
async fn a_renewed_lease_counts_from_when_it_was_asked_for() {
    let rig = Rig::new();
    let slow = Slow::start(&rig, resumable()).await;
    let mut held = rig.faulty.hold_reply(Call::Renew);
    for _ in 0..100 {
        rig.faulty.fail(Call::Renew, StoreErrorKind::Unavailable);
    }
    // This renewal is sent after a third of the lease and answered late. All later renewals fail.
    rig.elapse(LEASE / 3 + Duration::from_secs(1)).await;
    held.arrived().await;
    rig.elapse(LEASE / 4).await;
    assert!(!slow.is_lost());
    held.release();
    rig.elapse(LEASE / 2).await;
    assert!(!slow.is_lost(), "the answer came in time, and counts");
    rig.elapse(LEASE / 5).await;
    assert!(slow.is_lost(), "the store's lease has ended");
    assert_matches!(slow.finish().await, Ok(Answer::Executed(_)), "no takeover: the fence decides");
}

#[tokio::test(start_paused = true)]
async fn a_renewal_that_is_not_answered_is_none() {
    let rig = Rig::new();
    let slow = Slow::start(&rig, resumable()).await;
    let _held = rig.faulty.hold(Call::Renew);
    for _ in 0..100 {
        rig.faulty.fail(Call::Renew, StoreErrorKind::Unavailable);
    }
    rig.elapse(LEASE).await;
    assert!(slow.is_lost());
}
