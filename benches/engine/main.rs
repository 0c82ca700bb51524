//! What the engine adds to the two calls of a store, in memory: `cargo bench --bench engine`.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]

use std::{convert::Infallible, time::Duration};

use criterion::Criterion;
use idem::{
    BoxError, Engine, Fingerprint, KeyId, KeyStore as _, MemoryStore, Operation, Policy, Scope,
    StoredResponse,
    engine::Answer,
    store::{ClaimOutcome, ClaimRequest},
};
use tokio::{runtime::Runtime, time::Instant};

/// The store is replaced after so many calls, before it is full.
const CHUNK: u16 = 10_000;
const DAY: Duration = Duration::from_hours(24);

#[derive(Clone, Copy, PartialEq)]
enum Way {
    ByHand,
    Run,
    Replay,
}

fn main() {
    let (runtime, mut criterion) =
        (Runtime::new().expect("a runtime"), Criterion::default().configure_from_args());
    for (name, way) in [("claim_and_complete", Way::ByHand), ("run", Way::Run), ("replay", Way::Replay)] {
        // In a task, as a handler is. In `block_on` every answer would have to cross to another thread.
        let timed =
            |calls| runtime.block_on(runtime.spawn(time(way, calls))).expect("an end").expect("a time");
        criterion.bench_function(name, |bencher| bencher.iter_custom(timed));
    }
    criterion.final_summary();
}

async fn time(way: Way, calls: u64) -> Result<Duration, BoxError> {
    let (scope, policy, mut spent) = (Scope::new("bench")?, Policy::default(), Duration::ZERO);
    let same = Fingerprint::of("bench").body(b"{\"amount\":1000}").finish();
    let answer = StoredResponse::new(201, vec![b'x'; 200])?;
    let id = |number: u64| KeyId::new(scope.clone(), number.to_string().parse().expect("a key"));
    for done in (0..calls).step_by(CHUNK.into()) {
        let store = MemoryStore::new();
        let engine = Engine::new(store.clone());
        let run = |id| {
            let answer = answer.clone();
            engine.run(id, same.clone(), &policy, async move |_: Operation| Ok::<_, Infallible>(answer))
        };
        drop(run(id(0)).await?);
        let numbers = (1..=calls - done).take(CHUNK.into());
        let ids: Vec<_> = numbers.map(|number| id(if way == Way::Replay { 0 } else { number })).collect();
        let begun = Instant::now();
        for id in ids {
            match way {
                Way::ByHand => {
                    let outcome = store.claim(&ClaimRequest::new(id, same.clone(), DAY, DAY)?).await?;
                    let ClaimOutcome::Claimed(claim) = outcome else { panic!("{outcome:?}") };
                    store.complete(&claim, &answer, DAY).await?;
                }
                Way::Run => assert!(matches!(run(id).await?, Answer::Executed(_))),
                Way::Replay => assert!(matches!(run(id).await?, Answer::Replayed(_))),
            }
        }
        spent += begun.elapsed();
    }
    Ok(spent)
}
