//! Other requests and sweeps while a worker finishes.

use std::{assert_matches, future::pending};

use idem::conformance::Call;
use tokio::{
    sync::{Barrier, Notify},
    task::JoinSet,
};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_workers_and_a_client_runs() {
    for _ in 0..100 {
        let rig = Rig::new();
        drop(claimed(&rig, id(), Some(order())).await);
        rig.clock.advance(LEASE + Worker::GRACE);
        let barrier = Arc::new(Barrier::new(3));
        let mut racers = JoinSet::new();
        for _ in 0..2 {
            let (worker, barrier) = (worker(&rig, pay), Arc::clone(&barrier));
            racers.spawn(async move {
                barrier.wait().await;
                let report = pass(&worker).await;
                assert!([SETTLED, UNSETTLED, NOTHING].contains(&report), "{report:?}");
            });
        }
        let client = rig.clone();
        racers.spawn(async move {
            barrier.wait().await;
            let got = client.run(resumable(), pay).await;
            let answered = matches!(got, Ok(Answer::Executed(_) | Answer::Replayed(_)));
            assert!(answered || matches!(got, Ok(Answer::InProgress { .. })), "{got:?}");
        });
        racers.join_all().await;
        assert_eq!(rig.runs(), 1);
        assert!(replayed(&rig.run(resumable(), pay).await, "paid"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_at_work_is_not_disturbed() {
    let (rig, enter, leave) = (Rig::new(), Arc::new(Notify::new()), Arc::new(Notify::new()));
    drop(claimed(&rig, id(), Some(order())).await);
    rig.clock.advance(LEASE + Worker::GRACE);
    let (entered, left) = (Arc::clone(&enter), Arc::clone(&leave));
    let listed = worker(&rig, pay);
    let client = rig.run(resumable(), async move |op| {
        entered.notify_one();
        left.notified().await;
        pay(op).await
    });
    let meanwhile = async {
        enter.notified().await;
        assert_eq!(pass(&listed).await, NOTHING);
        leave.notify_one();
    };
    let (client, ()) = tokio::join!(client, meanwhile);
    assert!(matches!(client, Ok(Answer::Executed(_))) && rig.runs() == 1);
}

/// Runs one pass over one abandoned operation. The client completes the operation between the worker's read and its claim.
/// Then its retention passes, and `later` runs.
async fn overtaken(rig: &Rig, later: impl Future<Output = ()>) {
    abandoned(rig, 1).await;
    let mut held = rig.faulty.hold_reply(Call::Find);
    let worker = worker(rig, pay);
    let meanwhile = async {
        held.arrived().await;
        let client = rig.other().run(key(0), same(), &resumable().policy, pay).await;
        assert_matches!(client, Ok(Answer::Executed(_)));
        rig.clock.advance(Policy::RETENTION + LEASE);
        later.await;
        held.release();
    };
    assert_eq!(tokio::join!(pass(&worker), meanwhile).0, UNSETTLED);
    assert_eq!(rig.runs(), 0, "the worker runs nothing");
}

#[tokio::test(start_paused = true)]
async fn an_operation_whose_record_is_gone_is_not_started_again() {
    let rig = Rig::new();
    let swept = async { assert_eq!(rig.store.sweep(10).await.expect("memory answers"), 1) };
    overtaken(&rig, swept).await;
    let other = rig.store.find(&key(0)).await.expect("memory answers").expect("its claim began it");
    assert!(matches!(other.state, State::Failed { .. }) && other.request.is_none(), "{other:?}");
}

#[tokio::test(start_paused = true)]
async fn another_operation_under_its_key_is_released_unchanged() {
    let rig = Rig::new();
    overtaken(&rig, async {
        let asked = StoredRequest::new("charges", "other").expect("valid");
        let again = claimed(&rig, key(0), Some(asked)).await;
        let drafted = r#"{"v":1,"effects":[{"name":"drafted","result":1}]}"#;
        let point = RecoveryPoint::new(1, "drafted", drafted).expect("valid");
        rig.store.checkpoint(&again, &point, Repeat::Always).await.expect("memory answers");
        rig.store.renew(&again, Duration::ZERO).await.expect("memory answers");
    })
    .await;
    let other = rig.store.find(&key(0)).await.expect("memory answers").expect("it is kept");
    assert_eq!((&other.state, other.checkpoint, other.token), (&State::InProgress, 1, 2));
    assert_eq!(other.request.as_ref().map(|asked| asked.data().as_ref()), Some(&b"other"[..]));
    let stuck = rig.store.stuck(10).await.expect("memory answers");
    assert_eq!(stuck.len(), 1, "the next claim resumes at once");
}

#[tokio::test(start_paused = true)]
async fn an_operation_that_ends_after_it_was_listed_is_left_alone() {
    let rig = Rig::new();
    abandoned(&rig, 1).await;
    let mut held = rig.faulty.hold_reply(Call::Stuck);
    let worker = worker(&rig, pay);
    let meanwhile = async {
        held.arrived().await;
        let client = rig.other().run(key(0), same(), &resumable().policy, pay).await;
        assert_matches!(client, Ok(Answer::Executed(_)));
        held.release();
    };
    assert_eq!(tokio::join!(pass(&worker), meanwhile).0, NOTHING);
    assert_eq!(rig.runs(), 0, "the worker runs nothing");
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_hangs_blocks_no_other_operation() {
    let rig = Rig::new();
    abandoned(&rig, 2).await;
    let hung = Arc::new(AtomicUsize::new(0));
    let hangs = Arc::clone(&hung);
    let worker = worker(&rig, move |op: Operation| {
        let hangs = hangs.fetch_add(1, Ordering::SeqCst) == 0;
        async move {
            if hangs {
                pending::<()>().await;
            }
            pay(op).await
        }
    });
    assert_eq!(pass(&worker.at_once(1)).await, Report { settled: 1, unsettled: 1, ..NOTHING });
}

#[tokio::test(start_paused = true)]
async fn an_operation_whose_client_was_told_that_it_failed_is_left_alone() {
    let rig = Rig::new();
    abandoned(&rig, 1).await;
    let mut held = rig.faulty.hold_reply(Call::Find);
    let worker = worker(&rig, pay);
    let meanwhile = async {
        held.arrived().await;
        let give_up = async |_: Operation| Ok::<_, BoxError>(Ending::Unfinished);
        let client = rig.other().run(key(0), same(), &resumable().policy, give_up).await;
        assert_matches!(client, Ok(Answer::Unfinished));
        held.release();
    };
    assert_eq!(tokio::join!(pass(&worker), meanwhile).0, UNSETTLED);
    let record = rig.store.find(&key(0)).await.expect("memory answers").expect("it is kept");
    assert_eq!((record.state.name(), rig.runs()), ("failed", 0));
}

#[tokio::test(start_paused = true)]
async fn handlers_that_hang_keep_their_places_for_the_max_execution() {
    let rig = Rig::new();
    abandoned(&rig, 1).await;
    let worker = worker(&rig, |op: Operation| async move {
        if *op.id() == key(0) {
            pending::<()>().await;
        }
        pay(op).await
    });
    let worker = worker.at_once(1);
    assert_eq!(pass(&worker).await, UNSETTLED);
    drop(claimed(&rig, key(1), Some(order())).await);
    rig.clock.advance(LEASE + Worker::GRACE);
    assert_eq!(pass(&worker).await, NOTHING, "there is no place");
    rig.elapse(Policy::MAX_EXECUTION).await;
    let mut settled = 0;
    for _ in 0..10 {
        settled += pass(&worker).await.settled;
    }
    assert_eq!(settled, 1);
}
