//! Transactions of the store in which an operation advances or ends: joined, committed, settled.
//!
//! A simulated commit writes the record as the last statement of a real store would, or writes nothing. Its answer may be lost in
//! both cases.

mod steps;

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use idem::{
    Engine, Error, KeyStore as _, MemoryStore, Operation, Policy, StoredResponse,
    conformance::Call,
    engine::{Answer, Completed},
    error::{ErrorKind, StoreError, StoreErrorKind},
    store::{
        RecoveryPoint, Repeat, State,
        transaction::{InTransaction, Step},
    },
};
use tokio::{
    sync::{Notify, oneshot},
    time::timeout,
};

use crate::{
    gateway::{ONCE, work_error},
    rig::{LEASE, Ran, Rig, answer, engine_error, executed, replayed, resumable},
};

/// The result of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Committed,
    /// The commit was done, and its answer was lost.
    Hidden,
    /// The commit was not done, and its answer was lost.
    Vanished,
    /// The server rolled back and reported it.
    Undone,
    /// The fence of the transaction was not current.
    Overtaken,
}

impl Fate {
    fn happens(self) -> bool {
        matches!(self, Self::Committed | Self::Hidden)
    }

    fn told(self) -> Result<(), StoreError> {
        let kind = match self {
            Self::Committed => return Ok(()),
            Self::Hidden | Self::Vanished => StoreErrorKind::Unknown,
            Self::Undone => StoreErrorKind::Unavailable,
            Self::Overtaken => StoreErrorKind::ClaimLost,
        };
        Err(StoreError::new(kind, "commit"))
    }
}

/// Ends the operation in a transaction.
async fn end(
    tx: InTransaction,
    store: MemoryStore,
    fate: Fate,
    body: &'static str,
) -> Result<Completed, Error> {
    let claim = Arc::clone(tx.claim());
    let commit = move |kept: StoredResponse| async move {
        if fate.happens() {
            store.complete(&claim, &kept, Policy::RETENTION).await.expect("the fence is current");
        }
        fate.told()
    };
    tx.complete(answer(201, body), commit).await
}

/// A run that ends in a transaction.
async fn tx(rig: &Rig, fate: Fate) -> Ran {
    transaction_on(rig, &rig.engine, fate).await
}

async fn transaction_on(rig: &Rig, engine: &Engine, fate: Fate) -> Ran {
    let store = rig.store.clone();
    let work = async move |op: Operation| Ok(end(op.join_transaction().await?, store, fate, "paid").await?);
    rig.run_on(engine, resumable(), work).await
}

fn kind(result: &Result<Completed, Error>) -> Option<ErrorKind> {
    result.as_ref().err().map(Error::kind)
}

#[tokio::test(start_paused = true)]
async fn an_answer_committed_in_a_transaction_is_what_is_sent_and_replayed() {
    let rig = Rig::new();
    assert!(executed(&tx(&rig, Fate::Committed).await, "paid"));
    assert!(replayed(&tx(&rig, Fate::Committed).await, "paid"));
    assert_eq!((rig.runs(), rig.faulty.seen(Call::Complete)), (1, 0));
    // The notice to a cache does not delay the answer: it is sent in parallel.
    rig.elapse(Duration::from_millis(250)).await;
    assert_eq!(rig.faulty.seen(Call::Ended), 1);
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_was_not_answered_is_settled_by_claiming_again() {
    let rig = Rig::new();
    assert!(executed(&tx(&rig, Fate::Hidden).await, "paid"));
    assert_eq!((rig.faulty.seen(Call::Claim), rig.faulty.seen(Call::Complete)), (2, 0));

    let rig = Rig::new();
    let ran = tx(&rig, Fate::Vanished).await;
    assert_eq!(work_error(&ran), Some(ErrorKind::RolledBack));
    assert_matches!(rig.record().await.state, State::Failed { .. }, "rolled back, so it may be tried again");
    assert!(executed(&tx(&rig, Fate::Committed).await, "paid"));
    assert_eq!(rig.faulty.seen(Call::Complete), 0, "an unknown commit is never settled by an end beside it");
}

#[tokio::test(start_paused = true)]
async fn a_settlement_is_sent_again_until_it_is_answered() {
    for fate in [Fate::Hidden, Fate::Vanished] {
        let rig = Rig::new();
        rig.faulty.pass(Call::Claim);
        rig.faulty.fail(Call::Claim, StoreErrorKind::Unavailable);
        rig.faulty.lose_reply(Call::Claim);
        rig.faulty.lose_request(Call::Claim);
        let ran = tx(&rig, fate).await;
        assert_eq!(executed(&ran, "paid"), fate == Fate::Hidden, "{ran:?}");
        assert_eq!(rig.faulty.seen(Call::Claim), 5);
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_cannot_be_settled_is_neither_a_success_nor_a_failure() {
    for fate in [Fate::Hidden, Fate::Vanished] {
        let rig = Rig::new();
        rig.faulty.pass(Call::Claim);
        for _ in 0..100 {
            rig.faulty.fail(Call::Claim, StoreErrorKind::Unavailable);
        }
        let ran = tx(&rig, fate).await;
        assert_eq!(engine_error(&ran), Some(ErrorKind::Unknown), "{ran:?}");
        assert_eq!((rig.faulty.seen(Call::Release), rig.faulty.seen(Call::Complete)), (0, 0));
        rig.clock.advance(LEASE);
        let again = transaction_on(&rig, &rig.other(), Fate::Committed).await;
        assert!(
            if fate.happens() { replayed(&again, "paid") } else { executed(&again, "paid") },
            "{again:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_owner_that_was_overtaken_before_its_commit_answers_in_progress() {
    // Another owner took over while the outcome of the commit was unknown.
    let rig = Rig::new();
    let (clock, other) = (rig.clock.clone(), rig.clone());
    let ran = rig.run(resumable(), async move |op: Operation| {
        let tx = op.join_transaction().await?;
        let commit = move |_| async move {
            clock.advance(LEASE);
            let another = other.other();
            let work = async |op: Operation| Ok(op.complete(answer(201, "by another")).await?);
            assert!(executed(&other.run_on(&another, resumable(), work).await, "by another"));
            Fate::Vanished.told()
        };
        Ok(tx.complete(answer(201, "paid"), commit).await?)
    });
    // The operation has an answer, but not the one of the transaction that was lost.
    assert!(executed(&ran.await, "by another"));

    let rig = Rig::new();
    let ran = tx(&rig, Fate::Overtaken).await;
    assert_matches!(ran, Ok(Answer::InProgress { .. }));
    assert_eq!(
        (rig.faulty.seen(Call::Release), rig.faulty.seen(Call::Renew)),
        (0, 0),
        "a loser writes nothing"
    );
}

#[tokio::test(start_paused = true)]
async fn a_settlement_that_claims_a_free_key_releases_it() {
    let rig = Rig::new();
    let (store, clock) = (rig.store.clone(), rig.clock.clone());
    let ran = rig.run(resumable(), async move |op: Operation| {
        let tx = op.join_transaction().await?;
        let claim = Arc::clone(tx.claim());
        let commit = move |kept: StoredResponse| async move {
            // The answer was committed, and its retention is over now.
            store.complete(&claim, &kept, Policy::RETENTION).await.expect("the fence is current");
            clock.advance(Policy::RETENTION * 2);
            Fate::Hidden.told()
        };
        Ok(tx.complete(answer(201, "paid"), commit).await?)
    });
    assert_matches!(ran.await, Ok(Answer::InProgress { .. }));
    let record = rig.record().await;
    assert_eq!((record.state, record.token), (State::InProgress, 1), "a new operation without an owner");
    assert!(executed(&tx(&rig, Fate::Committed).await, "paid"), "and its key is free");
}

#[tokio::test(start_paused = true)]
async fn an_end_that_was_rolled_back_does_not_count() {
    for body in [201, 503] {
        let rig = Rig::new();
        let store = rig.store.clone();
        let ran = rig.run(resumable(), async move |op: Operation| {
            let undone = end(op.join_transaction().await?, store, Fate::Undone, "paid").await;
            assert_eq!(kind(&undone), Some(ErrorKind::RolledBack));
            Ok(answer(body, "all is well"))
        });
        let ran = ran.await;
        match body {
            201 => assert_eq!(
                engine_error(&ran),
                Some(ErrorKind::RolledBack),
                "a success that was never committed"
            ),
            _ => assert_matches!(ran, Ok(Answer::Unfinished)),
        }
        assert_matches!(rig.record().await.state, State::Failed { .. });
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_was_given_up_leaves_the_answer_to_the_work() {
    for dropped in [true, false] {
        let rig = Rig::new();
        let ran = rig.run(resumable(), async move |op: Operation| {
            let tx = op.join_transaction().await?;
            if dropped {
                drop(tx);
                return Ok(answer(409, "out of stock"));
            }
            let _completed = tx.rolled_back().complete(answer(409, "out of stock")).await?;
            Ok(answer(409, "out of stock"))
        });
        assert!(executed(&ran.await, "out of stock"));
        assert_matches!(rig.record().await.state, State::Completed { .. });
    }
}

/// The rows are rolled back, and the client must be told.
#[tokio::test(start_paused = true)]
async fn no_success_ends_an_operation_whose_transaction_was_forgotten() {
    let rig = Rig::new();
    let ran = rig.run(resumable(), async |op: Operation| {
        let _forgotten = op.join_transaction().await?;
        Ok(answer(201, "charged"))
    });
    assert_eq!(engine_error(&ran.await), Some(ErrorKind::RolledBack));
    assert_matches!(rig.record().await.state, State::Failed { .. });
}

#[tokio::test(start_paused = true)]
async fn nothing_is_renewed_while_a_transaction_is_open_and_at_once_after_it() {
    let rig = Rig::new();
    let (inside, done) = (rig.clone(), Arc::new(AtomicUsize::new(0)));
    let ran = rig.run(resumable(), async move |mut op: Operation| {
        let Step::Begun(step) = op.join_step::<usize>("draft").await? else { panic!("it is new") };
        let before = inside.faulty.seen(Call::Renew);
        inside.elapse(LEASE * 3).await;
        assert_eq!(inside.faulty.seen(Call::Renew), before, "the lock on the record holds");
        assert!(timeout(Duration::ZERO, op.lost()).await.is_err(), "and the claim is not lost");
        let (claim, store) = (Arc::clone(step.claim()), inside.store.clone());
        let commit = move |point: RecoveryPoint, repeat: Repeat| async move {
            store.checkpoint(&claim, &point, repeat).await
        };
        assert_eq!(step.checkpoint(1, commit).await?, 1);
        assert_eq!(inside.faulty.seen(Call::Renew), before + 1);
        // The lease is long enough for a call again.
        op.effect("charge", ONCE, async |_| Ok(done.fetch_add(1, Ordering::SeqCst))).await?;
        Ok(op.complete(answer(201, "paid")).await?)
    });
    assert!(executed(&ran.await, "paid"));
}

#[tokio::test(start_paused = true)]
async fn a_commit_goes_on_when_its_work_is_dropped_and_its_answer_is_the_answer() {
    for fate in [Fate::Committed, Fate::Hidden, Fate::Vanished, Fate::Undone, Fate::Overtaken] {
        let rig = Rig::new();
        let (store, (go, wait)) = (rig.store.clone(), oneshot::channel::<()>());
        let ran = rig.run(resumable(), async move |op: Operation| {
            let tx = op.join_transaction().await?;
            let claim = Arc::clone(tx.claim());
            let commit = move |kept: StoredResponse| async move {
                let _ = wait.await;
                if fate.happens() {
                    store.complete(&claim, &kept, Policy::RETENTION).await.expect("the fence is current");
                }
                fate.told()
            };
            // The work's own timeout.
            let dropped = timeout(Duration::from_millis(1), tx.complete(answer(201, "paid"), commit)).await;
            assert!(dropped.is_err());
            drop(go);
            Ok(answer(504, "too slow"))
        });
        let ran = ran.await;
        match fate {
            Fate::Committed | Fate::Hidden => assert!(executed(&ran, "paid"), "{ran:?}"),
            Fate::Vanished | Fate::Undone => {
                assert_matches!(ran, Ok(Answer::Unfinished), "{fate:?} {ran:?}");
            }
            Fate::Overtaken => assert_matches!(ran, Ok(Answer::InProgress { .. })),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_in_a_task_of_its_own_commits_nothing_once_its_work_has_returned() {
    let rig = Rig::new();
    let (store, returned, (tell, told)) = (rig.store.clone(), Arc::new(Notify::new()), oneshot::channel());
    let waits = Arc::clone(&returned);
    let ran = rig.run(resumable(), async move |op: Operation| {
        let tx = op.join_transaction().await?;
        tokio::spawn(async move {
            waits.notified().await;
            let _ = tell.send(end(tx, store, Fate::Committed, "paid").await);
        });
        Ok(answer(200, "all is well"))
    });
    assert_eq!(engine_error(&ran.await), Some(ErrorKind::Invalid), "an answer that was never committed");
    returned.notify_one();
    assert_eq!(kind(&told.await.expect("it answers")), Some(ErrorKind::ClaimLost));
    assert_eq!(rig.record().await.state, State::InProgress);
}

#[tokio::test(start_paused = true)]
async fn a_draining_engine_drops_no_work_with_an_open_transaction() {
    let rig = Rig::new();
    let (store, go) = (rig.store.clone(), Arc::new(Notify::new()));
    let wait = Arc::clone(&go);
    let inside = rig.clone();
    let run = tokio::spawn(async move {
        inside
            .run(resumable(), async move |op: Operation| {
                let tx = op.join_transaction().await?;
                wait.notified().await;
                Ok(end(tx, store, Fate::Committed, "paid").await?)
            })
            .await
    });
    rig.started(1).await;
    let drained = tokio::spawn({
        let engine = rig.engine.clone();
        async move { engine.drain(Duration::from_secs(1)).await }
    });
    rig.elapse(Duration::from_secs(2)).await;
    go.notify_one();
    let ran: Ran = run.await.expect("no panic");
    assert!(executed(&ran, "paid"), "{ran:?}");
    assert_eq!(drained.await.expect("no panic"), 0);
}
