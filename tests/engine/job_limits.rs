//! Jobs that are cancelled, cannot be read or are too old.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::SeqCst},
    },
    time::Duration,
};

use idem::{
    Effect, Engine, Fault, Job, JobError, KeyStatus, MemoryStore, Operation, Policy,
    admin::{self, Admin as _, Decided, Notes, Stuck},
    conformance::{Call, Faulty},
    error::StoreErrorKind,
    memory::ManualClock,
    store::Record,
    worker::Worker,
};
use serde::{Deserialize, Serialize};

use crate::gateway::KEYED;

const DAY: Duration = Duration::from_hours(24);

struct World {
    clock: ManualClock,
    store: Faulty,
    engine: Engine,
    paid: Arc<AtomicU32>,
}

impl World {
    fn new() -> Self {
        let clock = ManualClock::new();
        let store = Faulty::new(Arc::new(MemoryStore::with_clock(clock.clone())));
        Self { clock, engine: Engine::new(store.clone()), store, paid: Arc::default() }
    }

    /// Pays after a quote. If it is not `ready`, it fails in between.
    fn payout(&self, is_ready: bool) -> Job<u32, ()> {
        let paid = Arc::clone(&self.paid);
        Job::new(&self.engine, "payout", async move |mut op: Operation, _| {
            op.effect("quote", Effect::repeatable(), async |_| Ok(())).await?;
            if !is_ready {
                return Err("the ledger is away".into());
            }
            op.effect("pay", KEYED, async |_| Ok(paid.fetch_add(1, SeqCst))).await?;
            Ok(())
        })
    }

    async fn pass(&self, worker: &Worker, after: Duration) {
        self.clock.advance(after);
        tokio::time::advance(after).await;
        worker.pass().await.expect("a pass");
    }

    async fn stuck(&self) -> (Stuck, Record) {
        let stuck = self.store.stuck(1).await.expect("a list").remove(0);
        let record = stuck.find(&self.store).await.expect("read").expect("a record");
        (stuck, record)
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancel_lasts_as_long_as_the_keys_of_a_job() {
    let world = World::new();
    let job = world.payout(true);
    let cancelled = world.engine.cancel(&job.id(1).expect("valid"), &Policy::default()).await;
    assert_eq!(cancelled.expect("an answer"), KeyStatus::Cancelled);
    world.clock.advance(29 * DAY);
    assert_matches!(job.run(1, 500).await, Err(JobError::Cancelled));
    let job = job.policy(Policy::default().retention(90 * DAY));
    assert_eq!(job.cancel(2).await.expect("an answer"), KeyStatus::Cancelled);
    world.clock.advance(89 * DAY);
    assert_matches!(job.run(2, 500).await, Err(JobError::Cancelled));
    assert_eq!(world.paid.load(SeqCst), 0);
}

#[tokio::test(start_paused = true)]
async fn an_input_that_no_longer_decodes_is_listed_with_its_cause() {
    #[derive(Serialize, Deserialize)]
    struct Old {
        cents: u32,
    }
    #[derive(Serialize, Deserialize)]
    struct New {
        currency: String,
    }
    let world = World::new();
    let old = Job::new(&world.engine, "payout", async |mut op: Operation, _: Old| {
        let is_first = !op.has_effects();
        op.effect("pay", KEYED, async |_| Ok(())).await?;
        if is_first { Err("killed".into()) } else { Ok(()) }
    });
    assert!(old.run(1, Old { cents: 500 }).await.is_err());
    let new = Job::new(&world.engine, "payout", async |_, _: New| Ok(()));
    for _ in 0..5 {
        world.pass(&Worker::new(&world.store).job(&new), DAY).await;
    }
    let (stuck, record) = world.stuck().await;
    let cause = Notes::of(&record).failure().expect("a cause").to_owned();
    assert!(
        stuck.is_blocked() && ["`payout`", "New", "`currency`"].iter().all(|it| cause.contains(it)),
        "{cause}"
    );
    world.pass(&Worker::new(&world.store).job(&old), DAY).await;
    assert_eq!(world.store.stuck(1).await.expect("a list"), []);
}

#[tokio::test(start_paused = true)]
async fn a_voided_call_does_not_lift_the_age_limit() {
    for is_void_late in [false, true] {
        let world = World::new();
        let job = |is_first: bool| {
            let paid = Arc::clone(&world.paid);
            Job::new(&world.engine, "charge", async move |mut op: Operation, ()| {
                let lost = async |_| Err::<(), _>(Fault::unknown("timed out"));
                drop(op.effect("first gateway", Effect::keyed(20 * DAY), lost).await);
                if is_first && is_void_late {
                    return Err("killed".into());
                }
                op.void("first gateway", async |_| Ok(())).await?;
                let second = async |_| {
                    if is_first { Err(Fault::not_done("down")) } else { Ok(paid.fetch_add(1, SeqCst)) }
                };
                Ok(op.effect("second gateway", KEYED, second).await?)
            })
        };
        assert!(job(true).run(1, ()).await.is_err());
        world.pass(&Worker::new(&world.store).job(&job(false)), 10 * DAY).await;
        assert_eq!(world.paid.load(SeqCst), 0);
        let (stuck, record) = world.stuck().await;
        assert!(stuck.is_stopped() && Notes::of(&record).is_voided("first gateway"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopped_job_asks_for_a_retry_and_an_order_acts_at_the_next_pass() {
    let world = World::new();
    assert!(world.payout(false).run(1, 500).await.is_err());
    let worker = Worker::new(&world.store).job(&world.payout(true));
    world.pass(&worker, 2 * DAY).await;
    let (stuck, record) = world.stuck().await;
    let status = world.engine.status(&record.id).await.expect("a status");
    admin::retry(&world.store, &record, &Decided::new("anna", "still owed").expect("valid"))
        .await
        .expect("noted");
    world.pass(&worker, Worker::EVERY).await;
    assert_eq!((stuck.is_stopped(), status, world.paid.load(SeqCst)), (true, KeyStatus::NeedsRetry, 1));
}

#[tokio::test(start_paused = true)]
async fn a_run_that_loses_its_store_is_no_death() {
    let world = World::new();
    assert!(world.payout(false).run(1, 500).await.is_err());
    let store = world.store.clone();
    let cut_off = Job::<u32, ()>::new(&world.engine, "payout", async move |_, _| {
        store.fail(Call::Checkpoint, StoreErrorKind::Invalid);
        Err("the store is away".into())
    });
    let worker = Worker::new(&world.store).job(&cut_off);
    for _ in 0..5 {
        world.pass(&worker, Duration::from_mins(10)).await;
    }
    world.pass(&Worker::new(&world.store).job(&world.payout(true)), Duration::from_mins(10)).await;
    assert_eq!(world.paid.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn an_order_for_a_doubt_is_one_write() {
    let world = World::new();
    let job = Job::new(&world.engine, "payout", async |mut op: Operation, ()| {
        Ok(op.effect("pay", KEYED, async |_| Err::<(), _>(Fault::unknown("timed out"))).await?)
    });
    assert!(job.run(1, ()).await.is_err());
    world.clock.advance(2 * DAY);
    // The command dies at its second claim, or a client's retry comes first.
    world.store.pass(Call::Claim);
    world.store.fail(Call::Claim, StoreErrorKind::Unavailable);
    let decided = Decided::new("anna", "fraud").expect("valid");
    drop(admin::stop(&world.store, &world.stuck().await.1, &decided).await);
    let (stuck, record) = world.stuck().await;
    assert_eq!((stuck.in_doubt, stuck.is_stopped(), Notes::of(&record).is_keyed("pay")), (true, true, true));
}
