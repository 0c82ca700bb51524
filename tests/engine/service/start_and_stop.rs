//! What a service starts, what stops its start, and how it ends.

use std::{pin::pin, sync::Arc, time::Duration};

use idem::{
    outbox::{MemoryPublisher, OutboxStore as _},
    prelude::*,
    service::Service,
    testing::Harness as _,
};
use tokio::sync::Barrier;

use crate::club::{CHARGE, Club, RENEWAL, days, join, renew, status, until};

#[tokio::test]
async fn one_call_gives_a_job_to_the_relay_and_to_the_worker_that_reconciles_it() {
    const PAYOUT: JobName<()> = JobName::new("payout");
    let club = Club::open().await;
    let mut service = club.service();
    service.job(PAYOUT, async |mut op: Operation, club: Club, ()| {
        club.charge(&mut op, Effect::at_most_once()).await?;
        let mut tx = club.store.begin(op).await?;
        tx.emit(Message::json("paid", &())?).await?;
        Ok(tx.finish(()).await?)
    });
    service.reconcile(CHARGE, async |_, club: Club| {
        Ok(if club.calls().is_empty() { Finding::DidNotHappen } else { Finding::Happened(()) })
    });
    let (publisher, mut events) = MemoryPublisher::bounded(10);
    service.publisher(publisher);
    // After this one try, only the worker runs the job.
    service.relay(|relay| relay.max_tries(1).lease(Duration::from_hours(1)).within(Duration::MAX));
    let running = service.start();

    club.lose_next_reply();
    club.emit(PAYOUT.message("k1", ()).unwrap()).await;
    let id = running.job(PAYOUT).id("k1").unwrap();
    until(async || club.engine.status(&id).await.unwrap() == KeyStatus::InDoubt).await;
    club.harness.elapse(Duration::from_mins(10)).await;
    until(async || !events.is_empty()).await;
    assert_eq!(events.recv().await.unwrap().topic(), "paid");
    assert_eq!(club.calls(), [1]);
}

#[tokio::test]
async fn a_process_runs_only_the_parts_that_it_has_not_turned_off() {
    let club = Club::open().await;
    let process = || {
        let club = Club { engine: Engine::new(club.store.clone()), ..club.clone() };
        let mut service = club.service();
        let app = club.signed_in(service.route("POST /join", club.idem().resumable(join)));
        (service, app)
    };
    let (web, app) = process();
    web.without_worker().without_relay().start();
    club.lose_next_reply();
    assert_eq!(status(&app, "POST /join").await, 503);
    club.harness.elapse(Duration::from_mins(10)).await;

    club.emit(RENEWAL.message(1, "first job".to_owned()).unwrap()).await;
    let relay = process().0.without_worker().start();
    until(async || club.store.outbox_depth().await.unwrap().waiting == 0).await;
    relay.stop(Duration::MAX).await;
    assert_eq!(club.booked().await, ["first job"]);

    club.emit(RENEWAL.message(2, "second job".to_owned()).unwrap()).await;
    let worker = process().0.without_relay().start();
    until(async || club.booked().await.len() > 1).await;
    worker.stop(Duration::MAX).await;
    assert_eq!(club.booked().await, ["ann", "first job"]);
}

/// `.ci/docs` checks that the runbook quotes these lines.
#[tokio::test]
async fn a_paused_job_is_finished_if_it_has_begun_and_waits_otherwise() {
    let app = Club::open().await;
    let engine = app.engine.clone();
    app.lose_next_reply();
    RENEWAL.job(&engine, app.clone(), renew).run(1, "begun".to_owned()).await.unwrap_err();
    app.emit(RENEWAL.message(2, "queued".to_owned()).unwrap()).await;
    app.harness.elapse(Duration::from_mins(10)).await;

    let mut service = Service::new(&engine, &app.store, app.clone());
    let renewal = RENEWAL.job(&engine, app.clone(), renew);
    service.worker(|worker| worker.job(&renewal));
    let (_, worker, relay) = service.start_in_trial();
    assert_eq!(relay.unwrap().pass().await.unwrap().given_back, 1);
    worker.pass().await.unwrap();
    assert_eq!(app.booked().await, ["begun"]);
    assert_eq!(app.store.outbox_depth().await.unwrap().waiting, 1);
}

#[tokio::test]
async fn a_stop_waits_for_a_run_whose_client_has_left_even_in_another_engine() {
    let club = Club::open().await;
    let mut service = club.service();
    let engine = club.engine.clone().max_running(4);
    let idem = Idempotency::recommended(engine.clone(), |_| Scope::new(42).ok());
    let barrier = Arc::new(Barrier::new(2));
    let own = (club.clone(), Arc::clone(&barrier));
    let slow = async move |op: Operation| {
        let (club, barrier) = own;
        barrier.wait().await;
        barrier.wait().await;
        club.charge_and_book(op, "slow".to_owned()).await
    };
    let app = club.signed_in(service.route("POST /slow", idem.resumable(slow)));
    let running = service.start();
    tokio::select! {
        _ = status(&app, "POST /slow") => panic!("the handler has not waited"),
        _ = barrier.wait() => {}
    }

    let mut stopping = pin!(running.stop(Duration::MAX));
    tokio::select! {
        _ = &mut stopping => panic!("the stop has not waited"),
        () = until(async || engine.is_draining()) => {}
    }
    barrier.wait().await;
    assert_eq!(stopping.await, 0);
    assert_eq!(club.booked().await, ["slow"]);
    assert!(club.engine.is_draining());
}

#[tokio::test]
async fn a_service_needs_neither_http_nor_an_outbox() {
    const TIMES: JobName<u32, u32> = JobName::new("times");
    let store = MemoryStore::new();
    let mut service = Service::without_outbox(&Engine::new(store.clone()), &store, 2);
    service.job(TIMES, async |_, factor: u32, number: u32| Ok(factor * number));
    assert_eq!(service.start().job(TIMES).run("k1", 21).await.unwrap(), 42);
}

#[tokio::test]
#[should_panic(expected = "two jobs have the name `renewal`; register each job once")]
async fn two_jobs_of_one_name_stop_the_start() {
    Club::open().await.service().job(JobName::new("renewal"), renew);
}

#[tokio::test]
#[should_panic(expected = "the job `pension` cannot run: retention must be")]
async fn a_delay_that_no_retention_outlasts_stops_the_start() {
    Club::open().await.service().job(JobName::new("pension").longest_delay(days(3640)), renew);
}

#[tokio::test]
#[should_panic(expected = "a new relay lacks the jobs of the service")]
async fn another_relay_stops_the_start() {
    let club = Club::open().await;
    club.service().relay(|_| Relay::without_publisher(club.store.clone()));
}

#[tokio::test]
#[should_panic(expected = "a new worker lacks the routes and jobs of the service")]
async fn another_worker_stops_the_start() {
    let club = Club::open().await;
    club.service().worker(|_| Worker::new(&club.store));
}
