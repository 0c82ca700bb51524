//! A service without lasting tasks runs what is due in a pass, and stays open.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use axum::{Router, extract::State, http::StatusCode, routing::post};
use futures_util::FutureExt as _;
use idem::{
    error::{StoreError, StoreErrorKind},
    memory::ManualClock,
    outbox::{MemoryPublisher, OutboxStore as _, Outgoing, Publisher},
    prelude::*,
    service::{Running, Service},
    testing::Harness as _,
};
use idem_test_helpers::outbox::MemoryOutbox;
use tokio::time::{Instant, sleep, timeout};
use tower::ServiceExt as _;

use crate::{
    club::{CHARGE, Club, KEYED, RENEWAL, days, join, request, status},
    log,
};

const AMPLE: Duration = Duration::from_hours(1);

/// `.ci/docs` checks that the guide quotes this function.
async fn timer(State(running): State<Running>) -> Result<StatusCode, Problem> {
    let pass = running.pass(Duration::from_secs(20)).await?;
    Ok(if pass.is_cut_short { StatusCode::ACCEPTED } else { StatusCode::OK })
}

async fn join_with(app: &Router, key: &str) -> u16 {
    let mut request = request("POST /join");
    request.headers_mut().insert("idempotency-key", key.parse().unwrap());
    app.clone().oneshot(request).await.unwrap().status().as_u16()
}

#[tokio::test]
async fn requests_and_passes_take_turns_in_one_process() {
    let club = Club::open().await;
    let mut service = club.service();
    let app = club.signed_in(service.route("POST /join", club.idem().resumable(join)));
    let running = service.on_demand();
    let app = app.merge(Router::new().route("/timer", post(timer)).with_state(running.clone()));
    for (round, key) in [(1, "first"), (2, "second")] {
        club.lose_next_reply();
        assert_eq!(join_with(&app, key).await, 503);
        club.emit(RENEWAL.message(key, "job".to_owned()).unwrap()).await;
        club.harness.elapse(Duration::from_mins(10)).await;
        assert_eq!(club.booked().await.len(), 2 * (round - 1));
        while status(&app, "POST /timer").await == 202 {}
        assert_eq!(club.booked().await.len(), 2 * round);
        assert_eq!(join_with(&app, key).await, 201);
    }
    assert!(running.is_healthy());
    assert_eq!(running.clone().stop(Duration::ZERO).await, 0);
    assert_eq!(running.pass(AMPLE).await.unwrap_err().kind(), StoreErrorKind::Invalid);
}

#[tokio::test]
async fn one_pass_reconciles_finishes_and_publishes() {
    const PAYOUT: JobName<()> = JobName::new("payout");
    let club = Club::open().await;
    let mut service = club.service();
    service.job(PAYOUT, async |mut op: Operation, club: Club, ()| {
        club.charge(&mut op, Effect::at_most_once()).await?;
        let mut tx = club.store.begin(op).await?;
        tx.emit(Message::json("paid", &())?).await?;
        Ok(tx.finish(()).await?)
    });
    service.reconcile(CHARGE, async |_, _| Ok(Finding::Happened(())));
    let (publisher, events) = MemoryPublisher::bounded(10);
    service.publisher(publisher);
    let running = service.on_demand();
    for key in 0..10 {
        club.lose_next_reply();
        running.job(PAYOUT).run(key, ()).await.unwrap_err();
    }
    club.harness.elapse(Duration::from_mins(10)).await;
    let (one, other) = tokio::try_join!(running.pass(AMPLE), running.pass(AMPLE)).unwrap();
    assert_eq!((one.worker.settled, one.relay.published, one.is_cut_short), (20, 10, false));
    assert_eq!((other.worker.settled, other.relay.claimed), (0, 0));
    assert_eq!((events.len(), club.calls()), (10, vec![1; 10]));
}

#[tokio::test]
async fn a_pass_runs_only_the_parts_that_are_on_and_needs_a_service_on_demand() {
    let club = Club::open().await;
    club.lose_next_reply();
    club.service().on_demand().job(RENEWAL).run(1, "begun".to_owned()).await.unwrap_err();
    club.emit(RENEWAL.message(2, "queued".to_owned()).unwrap()).await;
    club.harness.elapse(Duration::from_mins(10)).await;
    club.service().without_worker().without_relay().on_demand().pass(AMPLE).await.unwrap();
    assert!(club.service().on_demand().pass(Duration::ZERO).await.unwrap().is_cut_short);
    assert_eq!(club.booked().await, [""; 0]);
    club.service().without_relay().on_demand().pass(AMPLE).await.unwrap();
    assert_eq!(club.booked().await, ["begun"]);
    let error = club.service().without_worker().without_relay().start().pass(AMPLE).await.unwrap_err();
    assert!(error.to_string().contains("`Service::on_demand`"), "{error}");
}

#[tokio::test]
async fn each_pass_sweeps_one_batch() {
    let club = Club::open().await;
    let mut tx = club.store.pool().begin().await.unwrap();
    for event in 0..1200 {
        club.store.inbox().once(&mut tx, "webhooks", event.to_string().as_str()).await.unwrap();
    }
    tx.commit().await.unwrap();
    club.harness.elapse(days(400)).await;
    let running = club.service().on_demand();
    for (within, swept) in [(Duration::ZERO, 1000), (AMPLE, 200)] {
        assert_eq!(running.pass(within).await.unwrap().worker.swept, swept);
    }
}

/// Longer than the relay and a lane wait for a run of a service with lasting tasks.
const SLOW_RUN: Duration = Duration::from_secs(45);
const SLOW: JobName<bool> = JobName::new("slow");

/// If its input says so, the first call of its job fails at once.
fn slow_service(outbox: &MemoryOutbox, keys: &MemoryStore) -> Service<()> {
    let mut service = Service::new(&Engine::new(keys.clone()), outbox, ());
    service.job(SLOW, async |mut op: Operation, (), fails_first: bool| {
        let call = async |key: ProviderKey| {
            if fails_first && !key.is_repeat() { Err(Fault::unknown("lost")) } else { Ok(()) }
        };
        op.effect(CHARGE, KEYED, call).await?;
        sleep(SLOW_RUN).await;
        Ok(())
    });
    service.relay(|relay| relay.concurrency(2));
    service.worker(|worker| worker.at_once(3).grace(Duration::ZERO));
    service
}

#[tokio::test(start_paused = true)]
async fn a_pass_begins_nothing_after_its_limit_and_waits_only_for_its_own_runs() {
    let keys = MemoryStore::with_clock(ManualClock::new());
    let outbox = MemoryOutbox::new(keys.clone());
    let running = slow_service(&outbox, &keys).on_demand();
    for key in 0..4 {
        running.job(SLOW).run(("abandoned", key), true).await.unwrap_err();
        outbox.add(SLOW.message(("queued", key), false).unwrap()).unwrap();
    }
    let job = running.job(SLOW).clone();
    let other = tokio::spawn(async move {
        sleep(SLOW_RUN / 2).await;
        job.run("of a request", false).await
    });

    let began = Instant::now();
    let first = running.pass(Duration::from_secs(1)).await.unwrap();
    assert!((SLOW_RUN..SLOW_RUN + Duration::from_secs(1)).contains(&began.elapsed()) && !other.is_finished());
    assert_eq!((first.worker.settled, first.relay.published, first.relay.failed), (3, 2, 0));
    assert!(first.is_cut_short);
    // No message has stayed claimed, so the next pass finds all of them.
    let second = running.pass(AMPLE).await.unwrap();
    assert_eq!((second.worker.settled, second.relay.published, second.is_cut_short), (1, 2, false));
    assert_eq!(outbox.outbox_depth().await.unwrap().waiting, 0);
    other.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_run_that_hangs_does_not_stop_all_later_passes() {
    let keys = MemoryStore::with_clock(ManualClock::new());
    let outbox = MemoryOutbox::new(keys.clone());
    let mut service = Service::new(&Engine::new(keys.clone()), &outbox, ());
    service.job(SLOW, async |mut op: Operation, (), fails_first: bool| {
        let call = async |key: ProviderKey| -> Result<(), Fault> {
            if fails_first && !key.is_repeat() {
                Err(Fault::unknown("lost"))
            } else {
                std::future::pending().await
            }
        };
        Ok(op.effect(CHARGE, KEYED, call).await?)
    });
    service.worker(|worker| worker.grace(Duration::ZERO));
    let running = service.on_demand();
    running.job(SLOW).run("abandoned", true).await.unwrap_err();
    outbox.add(SLOW.message("queued", false).unwrap()).unwrap();
    let pass = timeout(AMPLE, running.pass(Duration::from_secs(1))).await.unwrap().unwrap();
    assert_eq!((pass.worker.unsettled, pass.relay.failed), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_pass_releases_the_events_that_a_slow_broker_leaves() {
    #[derive(Debug)]
    struct Slow;

    #[async_trait::async_trait]
    impl Publisher for Slow {
        async fn publish(&self, _: &Outgoing) -> Result<(), BoxError> {
            sleep(Duration::from_secs(5)).await;
            Ok(())
        }
    }

    let keys = MemoryStore::new();
    let outbox = MemoryOutbox::new(keys.clone());
    let mut service = slow_service(&outbox, &keys);
    service.publisher(Slow);
    for event in 0..10 {
        outbox.add(Message::json("paid", &event).unwrap()).unwrap();
    }
    let pass = service.on_demand().pass(Duration::from_secs(1)).await.unwrap();
    assert_eq!((pass.relay.published, pass.relay.given_back, pass.is_cut_short), (2, 8, true));
}

/// A healthy receiver, which takes a second for each event and counts them.
#[derive(Clone, Debug, Default)]
struct Receiver(Arc<AtomicUsize>);

#[async_trait::async_trait]
impl Publisher for Receiver {
    async fn publish(&self, _: &Outgoing) -> Result<(), BoxError> {
        self.0.fetch_add(1, Ordering::SeqCst);
        sleep(Duration::from_secs(1)).await;
        Ok(())
    }
}

/// A service with 100 events that are due, whose timer has hung up during the first pass.
async fn after_a_hang_up() -> (Running, MemoryOutbox, Receiver) {
    let keys = MemoryStore::new();
    let outbox = MemoryOutbox::new(keys.clone());
    let receiver = Receiver::default();
    let mut service = slow_service(&outbox, &keys);
    service.publisher(receiver.clone());
    for event in 0..100 {
        outbox.add(Message::json("paid", &event).unwrap()).unwrap();
    }
    let running = service.on_demand();
    timeout(Duration::from_millis(2500), running.pass(AMPLE)).await.unwrap_err();
    (running, outbox, receiver)
}

#[tokio::test(start_paused = true)]
async fn a_pass_continues_when_its_timer_hangs_up() {
    let (_running, outbox, receiver) = after_a_hang_up().await;
    sleep(Duration::from_mins(1)).await;
    assert_eq!(outbox.outbox_depth().await.unwrap().waiting, 0);
    assert_eq!(receiver.0.load(Ordering::SeqCst), 100);
}

#[tokio::test(start_paused = true)]
async fn a_stop_ends_such_a_pass_and_waits_until_it_has_marked_what_it_has_published() {
    let (running, outbox, receiver) = after_a_hang_up().await;
    timeout(Duration::from_millis(1), running.pass(AMPLE)).await.unwrap_err();
    let published = receiver.0.load(Ordering::SeqCst);
    running.stop(AMPLE).await;
    assert_eq!(outbox.outbox_depth().await.unwrap().waiting, 100 - published as u64);
    sleep(AMPLE).await;
    assert_eq!(receiver.0.load(Ordering::SeqCst), published);
}

#[tokio::test(start_paused = true)]
async fn a_stop_waits_for_such_a_pass_only_within_its_time() {
    let (running, ..) = after_a_hang_up().await;
    let began = Instant::now();
    running.stop(Duration::from_millis(100)).await;
    assert_eq!(began.elapsed(), Duration::from_millis(100));
}

#[tokio::test]
async fn only_the_error_of_a_pass_that_nobody_awaits_is_logged() {
    log::collect();
    let club = Club::open().await;
    let running = club.service().on_demand();
    sqlx::raw_sql("DROP TABLE idempotency_key_outbox").execute(club.store.pool()).await.unwrap();
    assert!(running.pass(AMPLE).now_or_never().is_none());
    running.pass(AMPLE).await.unwrap_err();
    assert_eq!(log::lines_with("after its caller had left").len(), 1);
}

#[test]
fn the_error_of_a_pass_names_the_call_of_the_store() {
    let error = idem::Error::from(StoreError::new(StoreErrorKind::Unknown, "stuck"));
    assert_eq!(error.to_string(), "the call `stuck` of the store failed");
}
