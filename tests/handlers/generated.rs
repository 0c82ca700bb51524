//! Generated handlers under every fault of the crash tests, with data and outages that change between runs.
//!
//! `IDEM_HANDLERS` is their number, and `IDEM_HANDLERS_SEED` the seed of the first one.

mod program;
mod world;

use std::{env, panic::AssertUnwindSafe, sync::Arc};

use futures_util::FutureExt as _;
use idem::{
    Engine, Error, Fingerprint, KeyId, Policy, Scope, StoredResponse,
    admin::{Decided, Decision, Notes},
    engine::{Answer, EffectName, RunError},
    error::ErrorKind,
    store::{State, StoredRequest},
    testing::{Harness, Trial, crash_test},
    worker::{Finding, Handler, Worker},
};

use crate::rig::{Checked, memory};
use program::{allows, generate};
use world::World;

fn id() -> KeyId {
    KeyId::new(Scope::new(42).unwrap(), "k".parse().unwrap())
}

async fn deliver(engine: &Engine, world: &Arc<World>) -> Result<Answer, RunError<Error>> {
    let (same, world) = (Fingerprint::of("generated").finish(), Arc::clone(world));
    let request = StoredRequest::new("generated", "").unwrap();
    engine.prepare(id(), same, &Policy::default()).store_request(request).run(|op| world.handle(op)).await
}

fn worker(engine: &Engine, world: &Arc<World>) -> Worker {
    let (own, bank) = (Arc::clone(world), world.bank.clone());
    let handler =
        Handler::new(engine, Policy::default(), |_| Ok(()), move |op, ()| Arc::clone(&own).handle(op));
    Worker::new(&world.store).finish("generated", handler).look_up_matching(
        EffectName::new("*"),
        move |open| {
            let result = open.name.parse::<u8>().unwrap().is_multiple_of(2);
            let found = bank.find(open.case.provider_key.hex()).map(|_| Finding::Happened(result));
            async move { Ok(found.unwrap_or(Finding::DidNotHappen)) }
        },
    )
}

/// The first request meets the fault. Then the client retries so often, and the worker has the rest.
async fn check(trial: &Trial<impl Harness>, seed: u64, retries: u64) -> Checked {
    let (harness, engine) = (trial.harness(), trial.engine());
    let world = Arc::new(World {
        seed,
        program: generate(&mut fastrand::Rng::with_seed(seed), 2, &mut 0),
        store: harness.store(),
        bank: trial.provider("bank"),
        mail: trial.provider("mail"),
        facts: std::sync::Mutex::default(),
    });
    let was_refused = std::cell::Cell::new(false);
    let ask = async || {
        was_refused.set(false);
        let ran = deliver(&engine, &world).await;
        let is_not_done =
            matches!(&ran, Err(RunError::Work(error)) if error.kind() == ErrorKind::EffectNotDone);
        was_refused.set(is_not_done);
        ran
    };
    trial.run_once(&ask).await;
    for era in 1..=retries {
        harness.elapse(Policy::LEASE).await;
        world.facts.lock().unwrap().era = era;
        drop(ask().await);
    }
    let before = world.done();
    world.facts.lock().unwrap().is_calm = true;
    for era in 10..16 {
        harness.elapse(Policy::LEASE + Worker::GRACE).await;
        world.facts.lock().unwrap().era = era.min(11);
        worker(&engine, &world).pass().await?;
    }

    let done = world.done();
    assert!(allows(&world.program, &done), "no undisturbed run does all of {done:?}: {:?}", world.program);
    if was_refused.get() && before.is_empty() && world.mail.ledger().is_empty() {
        assert!(
            done.is_empty(),
            "the client heard `not done`, and the worker did {done:?}: {:?}",
            world.program
        );
    }
    match world.store.find(&id()).await? {
        Some(record) if record.state == State::InProgress => {
            let is_blocked = world.store.stuck(1).await?.iter().any(idem::admin::Stuck::is_blocked);
            assert!(is_blocked && Notes::of(&record).failure().is_some(), "not listed: {:?}", world.program);
            let answer = Decision::Complete(StoredResponse::new(200, "by hand")?);
            world
                .store
                .resolve(&record, &answer, &Decided::new("test", "it is listed")?, Policy::RETENTION)
                .await?;
        }
        Some(record) if matches!(record.state, State::Completed { .. }) => {}
        // The kit wants an answer, which a handler whose path is fixed may never give.
        Some(_) | None => {
            assert!(done.is_empty(), "{done:?} is done, and the operation has failed: {:?}", world.program);
            let claim = idem::store::ClaimRequest::new(
                id(),
                Fingerprint::of("generated").finish(),
                Policy::LEASE,
                Policy::RETENTION,
            )?;
            let idem::store::ClaimOutcome::Claimed(claim) = world.store.claim(&claim).await? else {
                panic!("not free")
            };
            world.store.complete(&claim, &StoredResponse::new(200, "by hand")?, Policy::RETENTION).await?;
        }
    }
    assert!(matches!(trial.run(&ask).await, Ok(Answer::Replayed(_))));
    assert_eq!(world.done(), done);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn no_effect_happens_that_an_undisturbed_run_could_not_have_had_and_each_operation_ends_or_is_listed() {
    let number = |name: &str, default: u64| env::var(name).map_or(default, |it| it.parse().expect(name));
    let few = env::var("IDEM_ROUNDS").is_ok_and(|it| it == "few");
    let (first, count) =
        (number("IDEM_HANDLERS_SEED", 0), number("IDEM_HANDLERS", if few { 60 } else { 500 }));
    let (mut faults, mut failed) = (0, Vec::new());
    for seed in first..first + count {
        for retries in [0, 2] {
            let test = crash_test(memory().await, async |trial| check(trial, seed, retries).await);
            match AssertUnwindSafe(test).catch_unwind().await {
                Ok(tried) => faults += tried,
                Err(_) => failed.push(seed),
            }
        }
    }
    println!("{count} handlers under {faults} faults");
    assert!(failed.is_empty(), "repeat one of {failed:?} with IDEM_HANDLERS=1 and IDEM_HANDLERS_SEED");
}
