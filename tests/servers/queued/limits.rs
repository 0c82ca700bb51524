//! What the relay's tries and the worker's limits mean for a job whose provider keeps failing.

use std::{assert_matches, time::Duration};

use idem::{
    Effect, Engine, Fault, Job, KeyStatus, Operation,
    admin::Stuck,
    engine::EffectName,
    outbox::Message,
    worker::{Finding, Worker},
};
use idem_test_kit::{Mood, TestStore, name_of};

use crate::{
    on_this_store,
    shop::{
        KEYED, Shop,
        State::{Ended, Waits},
    },
};

on_this_store! {
    after_its_last_try_a_job_with_a_deadline_belongs_to_the_worker
    a_job_with_a_deadline_can_be_cancelled_while_it_has_tries
    findings_stop_no_job_that_has_tries_and_no_call_follows_a_stop
    a_short_max_age_stops_a_job_that_has_tries
}

const PAY: EffectName<bool> = EffectName::new("pay");
const DEADLINE: Duration = Duration::from_hours(6);

/// Queues a job whose first call is refused. Its result says whether it has paid.
async fn queue_with_deadline(shop: &Shop<impl TestStore>) -> Job<(), bool> {
    let bank = shop.bank.clone();
    bank.books().mood = Mood::Refuses;
    let job = Job::new(&Engine::new(shop.store.clone()), "licences", async move |mut op: Operation, ()| {
        let name = PAY.give_up_after(DEADLINE, &false);
        Ok(op
            .effect(name, KEYED, async |key| bank.pay(key.hex(), String::new()).await.map(|()| true))
            .await?)
    });
    shop.emit(name_of(&job).message("a", ()).unwrap()).await;
    job
}

async fn is_stopped(shop: &Shop<impl TestStore>) -> bool {
    shop.store.stuck(9).await.unwrap().iter().any(Stuck::is_stopped)
}

async fn after_its_last_try_a_job_with_a_deadline_belongs_to_the_worker<S: TestStore>() {
    for (mood, wait, is_paid) in [(Mood::Refuses, DEADLINE, false), (Mood::Pays, Duration::ZERO, true)] {
        let shop = Shop::<S>::open().await;
        let job = queue_with_deadline(&shop).await;
        let (relay, worker) = (shop.relay().job(&job).max_tries(3), Worker::new(&shop.store).job(&job));
        for _ in 0..5 {
            shop.later(&relay).await;
        }
        assert_eq!((shop.states().await, shop.bank.books().calls), (vec![Waits { tries: 3 }], 3));

        shop.bank.books().mood = mood;
        shop.elapse(wait).await;
        assert_eq!(worker.pass().await.unwrap().settled, 1);
        shop.later(&relay).await;
        assert_eq!((shop.states().await, job.run("a", ()).await.unwrap()), (vec![Ended], is_paid));
    }
}

async fn a_job_with_a_deadline_can_be_cancelled_while_it_has_tries<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let job = queue_with_deadline(&shop).await;
    let relay = shop.relay().job(&job).max_tries(3);
    for _ in 0..2 {
        shop.later(&relay).await;
    }
    assert_matches!(job.cancel("a").await, Ok(KeyStatus::Cancelled));
    shop.later(&relay).await;
    assert_eq!((shop.states().await, shop.bank.books().calls), (vec![Ended], 2));
}

async fn findings_stop_no_job_that_has_tries_and_no_call_follows_a_stop<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let bank = shop.bank.clone();
    let job = Job::new(&Engine::new(shop.store.clone()), "fee", async move |mut op: Operation, ()| {
        let call = async |_| {
            bank.books().calls += 1;
            Err(Fault::unknown("503"))
        };
        Ok(op.effect(PAY, Effect::at_most_once(), call).await?)
    });
    shop.emit(name_of(&job).message("a", ()).unwrap()).await;
    let relay = shop.relay().job(&job).max_tries(8);
    let mut calls_at_stop = None;
    for _ in 0..16 {
        shop.later(&relay).await;
        for _ in 0..2 {
            shop.elapse(Duration::from_mins(5)).await;
            let worker = Worker::new(&shop.store).job(&job);
            worker.reconcile(PAY, async |_| Ok(Finding::DidNotHappen)).pass().await.unwrap();
        }
        if is_stopped(&shop).await {
            calls_at_stop.get_or_insert(shop.bank.books().calls);
        }
    }
    let calls = shop.bank.books().calls;
    assert_eq!(calls_at_stop, Some(calls));
    assert!(calls >= 8, "{calls}");
}

async fn a_short_max_age_stops_a_job_that_has_tries<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let (store, bank) = (shop.store.clone(), shop.bank.clone());
    bank.books().mood = Mood::Refuses;
    let job = Job::new(&Engine::new(store.clone()), "fee", async move |mut op: Operation, ()| {
        store.emit_in_step(&mut op, "reserve", Message::json("reserved", &1)?, ()).await?;
        Ok(op.effect("pay", KEYED, async |key| bank.pay(key.hex(), String::new()).await).await?)
    });
    shop.emit(name_of(&job).message("a", ()).unwrap()).await;
    let relay = shop.relay().job(&job);
    shop.later(&relay).await;
    shop.elapse(Duration::from_hours(2)).await;
    Worker::new(&shop.store).job(&job).max_age(Duration::from_hours(1)).pass().await.unwrap();
    assert!(is_stopped(&shop).await);

    shop.bank.books().mood = Mood::Pays;
    shop.later(&relay).await;
    assert_eq!((is_stopped(&shop).await, shop.bank.books().calls), (true, 1));
}
