//! Which job starts when: none waits for a slow one, for a backlog, or for a poll.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use idem::{
    BoxError, Engine, Fingerprint, Job, JobName, KeyId, Operation, Policy, Scope, StoredResponse,
    outbox::{Message, Relay},
    worker::Worker,
};
use idem_test_kit::name_of;
use idem_test_kit::{OperationTx as _, TestStore};

use crate::{
    fakes::{Gate, Receiver},
    on_this_store,
    shop::{
        Shop,
        State::{self, Ended, Waits},
        patient, until,
    },
};

on_this_store! {
    jobs_of_later_batches_run_and_are_recorded_beside_a_slow_one
    a_backlog_that_hangs_holds_up_no_event_and_is_not_claimed_ahead
    a_job_of_another_name_gets_a_place_beside_a_backlog_that_hangs
    names_take_turns_and_the_longest_due_job_of_each_starts_first
    the_limit_of_a_job_counts_its_runs_until_they_really_end
    an_engine_with_few_permits_uses_up_no_try
    a_job_that_is_committed_through_the_store_starts_without_a_poll
    events_and_jobs_of_one_order_key_follow_each_other_without_a_poll
    an_event_that_a_job_emits_is_published_without_a_poll
}

const NEVER: Duration = Duration::from_hours(24);

fn event() -> Message {
    Message::json("order.paid", "").unwrap()
}

async fn queue_many(shop: &Shop<impl TestStore>, job: &Job<u32, ()>, count: u32) {
    let mut tx = shop.store.pool().begin().await.unwrap();
    let messages: Vec<_> = (0..count).map(|key| name_of(job).message(key, key).unwrap()).collect();
    shop.store.add_all(&mut tx, messages).await;
    tx.commit().await.unwrap();
}

async fn count(shop: &Shop<impl TestStore>, state: State) -> usize {
    shop.states().await.iter().filter(|it| **it == state).count()
}

async fn jobs_of_later_batches_run_and_are_recorded_beside_a_slow_one<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let gate = Gate::default();
    let slow = gate.job(&Engine::new(shop.store.clone()), JobName::new("slow"));
    queue_many(&shop, &slow, 1).await;
    for number in 0..30 {
        shop.queue(&number.to_string(), number).await;
    }
    let relay = patient(shop.relay().job(&slow)).concurrency(2).batch(5);
    let watch = async {
        until(async || count(&shop, Ended).await == 30).await;
        gate.open();
    };
    let (report, ()) = tokio::join!(relay.pass(), watch);
    assert_eq!((report.unwrap().published, count(&shop, Ended).await), (31, 31));
}

async fn a_backlog_that_hangs_holds_up_no_event_and_is_not_claimed_ahead<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let (gate, receiver) = (Gate::default(), Receiver::default());
    let hanging = gate.job(&Engine::new(shop.store.clone()), JobName::new("hanging"));
    queue_many(&shop, &hanging, 10_000).await;
    let relay = patient(Relay::new(shop.store.clone(), receiver.clone()).job(&hanging));
    let _worker = Worker::new(&shop.store).with(relay.every(Duration::from_millis(100))).spawn();
    until(async || gate.begun().len() == 16).await;
    shop.emit(event()).await;
    until(async || receiver.topics().len() == 1).await;
    assert_eq!(count(&shop, Waits { tries: 0 }).await, 10_000 - 16);
    assert_eq!(gate.begun().into_iter().max(), Some(15));
}

async fn a_job_of_another_name_gets_a_place_beside_a_backlog_that_hangs<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let gate = Gate::default();
    let hanging = gate.job(&Engine::new(shop.store.clone()).max_running(10_000), JobName::new("hanging"));
    queue_many(&shop, &hanging, 10_000).await;
    let relay = shop.relay().job(&hanging).concurrency(2).within(Duration::from_millis(100));
    let _worker = Worker::new(&shop.store).with(relay.every(Duration::from_millis(100))).spawn();
    until(async || gate.begun().len() >= 2).await;
    shop.queue("a", 500).await;
    until(async || shop.booked().await == [500]).await;
    assert!(count(&shop, Waits { tries: 0 }).await > 5000);
}

async fn names_take_turns_and_the_longest_due_job_of_each_starts_first<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let (engine, log) = (Engine::new(shop.store.clone()), Arc::new(Mutex::new(Vec::new())));
    let [first, second] = ["first", "second"].map(|name| {
        let log = Arc::clone(&log);
        Job::new(&engine, name, async move |_, number: u32| {
            log.lock().unwrap().push((name, number));
            Ok(())
        })
    });
    queue_many(&shop, &first, 40).await;
    queue_many(&shop, &second, 40).await;
    let relay = patient(shop.relay().job(&first).job(&second)).concurrency(1);
    assert_eq!(relay.pass().await.unwrap().published, 80);
    let log = log.lock().unwrap();
    assert_eq!(log[..2], [("first", 0), ("second", 0)]);
    for name in ["first", "second"] {
        assert!(log.iter().filter(|it| it.0 == name).map(|it| it.1).eq(0..40), "{log:?}");
    }
}

async fn the_limit_of_a_job_counts_its_runs_until_they_really_end<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let gate = Gate::default();
    let mail = gate.job(&Engine::new(shop.store.clone()), JobName::new("mail").concurrency(2));
    queue_many(&shop, &mail, 9).await;
    let relay = shop.relay().job(&mail);
    let hasty = relay.clone().within(Duration::from_millis(100));
    // On a busy machine, the wait may end before the claim.
    until(async || hasty.pass().await.is_ok() && gate.begun().len() >= 2).await;
    shop.queue("a", 500).await;
    let report = shop.later(&patient(relay.clone())).await;
    assert_eq!((report.claimed, shop.booked().await, gate.begun().len()), (1, vec![500], 2));

    gate.open();
    let relay = patient(relay);
    until(async || shop.later(&relay).await.dead == 0 && count(&shop, Ended).await == 10).await;
    assert_eq!(gate.begun().len(), 9);
}

async fn an_engine_with_few_permits_uses_up_no_try<S: TestStore>() {
    for is_per_scope in [true, false] {
        let shop = Shop::<S>::open().await;
        let engine = Engine::new(shop.store.clone());
        let engine = if is_per_scope { engine.max_running_per_scope(2) } else { engine.max_running(2) };
        let gate = Gate::default();
        let job = gate.job(&engine, JobName::new("limited"));
        queue_many(&shop, &job, 40).await;
        let relay = patient(shop.relay().job(&job)).max_tries(1);

        // Other callers have both permits.
        let beside = async {
            until(async || gate.begun().len() == 2).await;
            relay.pass().await.unwrap();
            let waiting = count(&shop, Waits { tries: 0 }).await;
            gate.open();
            waiting
        };
        let (_, _, waiting) = tokio::join!(job.run("a", 100), job.run("b", 101), beside);
        let report = relay.pass().await.unwrap();
        assert_eq!((waiting, report.published, report.failed), (40, 40, 0));
    }
}

async fn a_job_that_is_committed_through_the_store_starts_without_a_poll<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let _worker = Worker::new(&shop.store).with(patient(shop.relay()).every(NEVER)).spawn();
    let engine = Engine::new(shop.store.clone());
    for number in 0..9 {
        let (store, message) = (shop.store.clone(), name_of(&shop.payout).message(number, number).unwrap());
        if number % 3 == 0 {
            let mut tx = store.pool().begin().await.unwrap();
            store.add(&mut tx, message).await;
            store.commit(tx).await.unwrap();
        } else {
            let accept = async move |mut op: Operation| -> Result<_, BoxError> {
                let response = StoredResponse::new(202, "")?;
                if number % 3 == 1 {
                    store.emit_in_step(&mut op, "queue", message, ()).await?;
                    return Ok(op.complete(response).await?);
                }
                let mut tx = store.begin(op).await?;
                tx.emit_all(vec![message]).await?;
                Ok(tx.complete(response).await?)
            };
            let id = KeyId::new(Scope::new(42).unwrap(), number.to_string().parse().unwrap());
            drop(
                engine.run(id, Fingerprint::of("accept").finish(), &Policy::default(), accept).await.unwrap(),
            );
        }
        until(async || shop.states().await.iter().all(|it| *it == Ended)).await;
    }
    assert_eq!(shop.booked().await, (0..9).collect::<Vec<_>>());
}

/// Queues six events and six jobs in turn, under one order key. Each job notes how many events are published.
async fn alternating(
    shop: &Shop<impl TestStore>,
    receiver: &Receiver,
) -> (Job<u32, ()>, Arc<Mutex<Vec<usize>>>) {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let (own, receiver) = (Arc::clone(&seen), receiver.clone());
    let job = Job::new(&Engine::new(shop.store.clone()), "ordered", async move |_, _: u32| {
        own.lock().unwrap().push(receiver.topics().len());
        Ok(())
    });
    for number in 0..6 {
        shop.emit(event().ordered_by("order").unwrap()).await;
        shop.emit(name_of(&job).message(number, number).unwrap().ordered_by("order").unwrap()).await;
    }
    (job, seen)
}

async fn events_and_jobs_of_one_order_key_follow_each_other_without_a_poll<S: TestStore>() {
    for is_spawned in [false, true] {
        let (shop, receiver) = (Shop::<S>::open().await, Receiver::default());
        let (job, seen) = alternating(&shop, &receiver).await;
        let relay = patient(Relay::new(shop.store.clone(), receiver).job(&job)).every(NEVER);
        if is_spawned {
            let _worker = Worker::new(&shop.store).with(relay).spawn();
            until(async || count(&shop, Ended).await == 12).await;
        } else {
            assert_eq!(relay.pass().await.unwrap().published, 12);
        }
        assert_eq!(*seen.lock().unwrap(), [1, 2, 3, 4, 5, 6]);
    }
}

async fn an_event_that_a_job_emits_is_published_without_a_poll<S: TestStore>() {
    let (shop, receiver) = (Shop::<S>::open().await, Receiver::default());
    let store = shop.store.clone();
    let job = Job::new(&Engine::new(store.clone()), "emits", async move |op, _: u32| {
        let mut tx = store.begin(op).await?;
        tx.emit(event()).await?;
        Ok(tx.finish(()).await?)
    });
    queue_many(&shop, &job, 3).await;
    let relay = patient(Relay::new(shop.store.clone(), receiver.clone()).job(&job)).every(NEVER);
    let _worker = Worker::new(&shop.store).with(relay).spawn();
    until(async || receiver.topics().len() == 3).await;
}
