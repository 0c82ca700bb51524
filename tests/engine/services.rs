//! Two providers whose effects have one name, on one table.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use idem::{
    Effect, Engine, Fault, Job, MemoryStore, Operation, Policy,
    admin::{Admin as _, Notes},
    engine::EffectName,
    memory::ManualClock,
    worker::{Finding, Worker},
};

/// A provider without keys, which loses its first reply.
#[derive(Clone, Default)]
struct Bank(Arc<AtomicUsize>);

impl Bank {
    fn debits(&self) -> usize {
        self.0.load(SeqCst)
    }

    fn job(&self, store: &MemoryStore, name: &str) -> Job<(), ()> {
        let bank = self.clone();
        Job::new(&Engine::new(store.clone()), name, async move |mut op: Operation, ()| {
            let debit =
                async |_| if bank.0.fetch_add(1, SeqCst) == 0 { Err(Fault::unknown("lost")) } else { Ok(()) };
            Ok(op.effect("charge", Effect::at_most_once(), debit).await?)
        })
    }

    fn reconciles(&self, worker: Worker) -> Worker {
        let bank = self.clone();
        worker.reconcile(EffectName::new("charge"), async move |_| {
            Ok(if bank.debits() > 0 { Finding::Happened(()) } else { Finding::DidNotHappen })
        })
    }
}

/// Returns how many operations are in doubt after each worker has made three passes.
async fn doubts_after(store: &MemoryStore, clock: &ManualClock, workers: &[Worker]) -> usize {
    for worker in workers.iter().cycle().take(3 * workers.len()) {
        clock.advance(Duration::from_mins(2));
        worker.pass().await.expect("a pass");
    }
    store.stuck(9).await.expect("a list").iter().filter(|stuck| stuck.in_doubt).count()
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_names_its_work_reconciles_no_other() {
    let clock = ManualClock::new();
    let (store, ours, theirs) = (MemoryStore::with_clock(clock.clone()), Bank::default(), Bank::default());
    let debit = theirs.job(&store, "debit");
    assert!(debit.run(1, ()).await.is_err());
    let workers = [
        ours.reconciles(Worker::new(&store).job(&ours.job(&store, "renewal"))),
        Worker::new(&store).job(&debit),
    ];
    assert_eq!((doubts_after(&store, &clock, &workers).await, theirs.debits()), (1, 1));

    // A worker that finishes nothing names nothing.
    assert_eq!(doubts_after(&store, &clock, &[theirs.reconciles(Worker::new(&store))]).await, 0);
    assert_eq!((debit.run(1, ()).await.ok(), theirs.debits()), (Some(()), 1));
}

#[tokio::test(start_paused = true)]
async fn a_name_with_two_reconciliations_is_left_to_a_person() {
    let clock = ManualClock::new();
    let (store, first, second) = (MemoryStore::with_clock(clock.clone()), Bank::default(), Bank::default());
    let debit = first.job(&store, "debit");
    assert!(debit.run(1, ()).await.is_err());
    let worker = second.reconciles(first.reconciles(Worker::new(&store).job(&debit)));
    assert_eq!((doubts_after(&store, &clock, &[worker]).await, first.debits()), (1, 1));
}

/// Returns the renewal of one shop, whose first call loses its reply. `calls` gets the shop's name for each call.
fn renewal(store: &MemoryStore, shop: &'static str, calls: &Arc<Mutex<Vec<&'static str>>>) -> Job<(), ()> {
    let calls = Arc::clone(calls);
    Job::new(&Engine::new(store.clone()), "renewal", async move |mut op: Operation, ()| {
        let charge = async |_| {
            let mut calls = calls.lock().expect("no panic");
            calls.push(shop);
            if calls.len() == 1 { Err(Fault::unknown("lost")) } else { Ok(()) }
        };
        Ok(op.effect("charge", Effect::keyed(Duration::from_hours(6)), charge).await?)
    })
}

#[tokio::test(start_paused = true)]
async fn a_worker_with_two_jobs_of_one_name_finishes_neither_and_lists_the_cause() {
    let clock = ManualClock::new();
    let store = MemoryStore::with_clock(clock.clone());
    let calls = Arc::default();
    let [north, south] = ["north", "south"].map(|shop| renewal(&store, shop, &calls));
    assert!(north.run(1, ()).await.is_err());
    let worker = || Worker::new(&store).job(&north);

    doubts_after(&store, &clock, &[worker().job(&south), worker().job(&south).job(&north)]).await;
    assert_eq!(*calls.lock().expect("no panic"), ["north"]);
    assert!(store.stuck(9).await.expect("a list")[0].is_blocked());
    let record = store.find(&north.id(1).expect("a key")).await.expect("read").expect("a record");
    let cause = Notes::of(&record).failure().expect("a cause").to_owned();
    assert!(cause.contains("two different jobs have this name"), "{cause}");

    // The deploy that mends the wiring needs no operator. A clone is the same job, also with another policy.
    doubts_after(&store, &clock, &[worker().job(&north.clone().policy(Policy::default()))]).await;
    assert_eq!(*calls.lock().expect("no panic"), ["north", "north"]);
    assert_eq!(store.stuck(9).await.expect("a list"), []);
}
