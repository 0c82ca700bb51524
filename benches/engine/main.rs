//! What the engine adds to the two calls of a store, in memory: `cargo bench --bench engine`.

#![expect(
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a bench prints its figures, or ends with the reason"
)]

use std::{convert::Infallible, time::Duration};

use figures::Spread;
use idem::{
    BoxError, Engine, Fingerprint, KeyId, KeyStore as _, MemoryStore, Operation, Policy, Scope,
    StoredResponse,
    engine::Answer,
    store::{ClaimOutcome, ClaimRequest},
};
use tokio::{runtime::Handle, time::Instant};

const DAY: Duration = Duration::from_hours(24);

#[derive(Clone, Copy, PartialEq)]
enum Way {
    ByHand,
    Run,
    Replay,
}

fn main() {
    figures::run("engine", (60, 10_000), (1, 10), async |(rounds, calls)| {
        let ways = [("claim and complete", Way::ByHand), ("run", Way::Run), ("replay", Way::Replay)];
        // In a task, as a handler is. In `block_on` every answer would have to cross to another thread.
        let micros = figures::take_turns(rounds, &ways, async |&(_, way)| {
            let spent = Handle::current().spawn(time(way, calls)).await.expect("an end").expect("a time");
            spent.as_secs_f64() * 1e6 / f64::from(calls)
        })
        .await;
        let [by_hand, ..] = &micros;
        for ((name, _), micros) in ways.iter().zip(&micros) {
            let (each, ratio) = (Spread::of(micros.clone()), Spread::of_ratios(micros, by_hand));
            println!(
                "{name:18} {:6.2} µs, {:.2} times the two calls (quartiles {:.2} to {:.2})",
                each.median, ratio.median, ratio.low, ratio.high
            );
        }
    });
}

async fn time(way: Way, calls: u32) -> Result<Duration, BoxError> {
    let (scope, policy, store) = (Scope::new("bench")?, Policy::default(), MemoryStore::new());
    let same = Fingerprint::of("bench").body(b"{\"amount\":1000}").finish();
    let answer = StoredResponse::new(201, vec![b'x'; 200])?;
    let id = |number: u32| KeyId::new(scope.clone(), number.to_string().parse().expect("a key"));
    let engine = Engine::new(store.clone());
    let run = |id| {
        let answer = answer.clone();
        engine.run(id, same.clone(), &policy, async move |_: Operation| Ok::<_, Infallible>(answer))
    };
    drop(run(id(0)).await?);
    let ids: Vec<_> = (1..=calls).map(|number| id(if way == Way::Replay { 0 } else { number })).collect();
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
    Ok(begun.elapsed())
}
