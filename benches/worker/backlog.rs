//! What a backlog that keeps failing costs the live charges of the same process.

use std::time::Duration;

use idem::{
    BoxError, Effect, Engine, Fingerprint, KeyId, Operation, Policy, Scope, StoredResponse,
    admin::Admin,
    store::{ClaimOutcome, ClaimRequest, MIN_LEASE, StoredRequest},
    worker::{Handler, Worker},
};
use tokio::{task::JoinSet, time::Instant};
use uuid::Uuid;

use figures::{Spread, rate, take_turns};

const IN_FLIGHT: usize = 32;
const KEYED: Effect = Effect::keyed(Duration::from_hours(6));
/// After so many passes, the worker's list has grown to the whole backlog.
const WARM_PASSES: usize = 5;

pub(crate) struct Plan {
    pub(crate) failing: usize,
    pub(crate) rounds: usize,
    /// The time of a round, in which the worker makes one pass.
    pub(crate) each: Duration,
}

/// Compares the charges on a store with a backlog with those on a store without one.
pub(crate) async fn measure<S: Admin + Clone>(name: &str, plan: &Plan, empty: S, backlogged: S) {
    let store = backlogged.clone();
    rate(plan.failing, IN_FLIGHT, move || abandon(store.clone())).await;
    let shops = [empty, backlogged].map(|store| (Engine::new(store.clone()), failing_worker(&store)));
    for (_, worker) in &shops {
        for _ in 0..WARM_PASSES {
            worker.pass().await.expect("a pass");
        }
    }
    let round = async |(engine, worker): &(Engine, Worker)| {
        let began = Instant::now();
        let pass = async {
            worker.pass().await.expect("a pass");
            began.elapsed().as_secs_f64()
        };
        tokio::join!(charges_per_second(engine, plan.each), pass)
    };
    let [without, with] = take_turns(plan.rounds, &shops, round).await;
    let pass = Spread::of(with.iter().map(|(_, pass)| *pass).collect()).median;
    let [without, with] =
        [without, with].map(|rounds| rounds.iter().map(|(rate, _)| *rate).collect::<Vec<_>>());
    let Spread { low, median, high } = Spread::of_ratios(&with, &without);
    println!(
        "{name}: {:.0} charges/s; beside {} failing operations {median:.2} of that ({low:.2} to {high:.2}), promised \
         0.90; a pass takes {pass:.2} s",
        Spread::of(without).median,
        plan.failing
    );
}

fn new_id() -> KeyId {
    KeyId::new(Scope::new("bench").expect("a scope"), Uuid::new_v4().to_string().parse().expect("a key"))
}

fn request() -> StoredRequest {
    StoredRequest::new("orders", vec![b'x'; 100]).expect("a request")
}

async fn abandon(store: impl Admin) {
    let claim = ClaimRequest::new(new_id(), Fingerprint::of("bench").finish(), MIN_LEASE, Policy::RETENTION);
    let claimed = store.claim(&claim.expect("a claim").with_request(request())).await.expect("an answer");
    assert!(matches!(claimed, ClaimOutcome::Claimed(_)));
}

fn failing_worker(store: &(impl Admin + Clone)) -> Worker {
    let fail = async |mut op: Operation, _| {
        op.effect("charge", KEYED, async |_| Err::<(), _>(idem::Fault::unknown("500"))).await?;
        Ok::<_, BoxError>(op.complete(StoredResponse::new(201, "done")?).await?)
    };
    let handler = Handler::new(&Engine::new(store.clone()), Policy::default(), Ok, fail);
    Worker::new(store).grace(Duration::ZERO).finish("orders", handler)
}

async fn charges_per_second(engine: &Engine, time: Duration) -> f64 {
    let began = Instant::now();
    let mut clients = JoinSet::new();
    for _ in 0..IN_FLIGHT {
        let engine = engine.clone();
        clients.spawn(async move {
            let mut charges = 0_u32;
            while charges == 0 || began.elapsed() < time {
                charge(&engine).await;
                charges += 1;
            }
            charges
        });
    }
    f64::from(clients.join_all().await.into_iter().sum::<u32>()) / began.elapsed().as_secs_f64()
}

async fn charge(engine: &Engine) {
    let work = async |mut op: Operation| {
        op.effect("charge", KEYED, async |_| Ok(1)).await?;
        Ok::<_, BoxError>(op.complete(StoredResponse::new(201, "done")?).await?)
    };
    let prepared = engine.prepare(new_id(), Fingerprint::of("bench").finish(), &Policy::default());
    drop(prepared.store_request(request()).run(work).await.expect("a charge"));
}
