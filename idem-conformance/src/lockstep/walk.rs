//! One walk, and the search for a shorter walk after a failure.

use std::{
    cell::RefCell,
    marker::PhantomData,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use proptest::test_runner::{Config, TestCaseError, TestError, TestRunner};
use proptest_state_machine::ReferenceStateMachine;
use tokio::{runtime::Runtime, time::Instant};

use super::{Difference, act::ActOnHandle, draw::ModelWalk, model::Model};
use crate::{
    Harness, Tally,
    bench::Bench,
    guard::{guarded, runtime},
    seed,
    trail::Trail,
};

/// The longest time for making a failed walk shorter and simpler.
const CUTTING: Duration = Duration::from_mins(2);

/// Runs walks, each on a new store.
pub(super) struct Walker<H> {
    runtime: Runtime,
    /// The store of the last walk.
    kept: RefCell<Option<Bench>>,
    harness: PhantomData<H>,
    /// The answers in all walks so far.
    pub(super) tally: RefCell<Tally>,
}

/// The reason why a walk failed.
struct Failure {
    /// The calls that were made, with their results.
    calls: Vec<String>,
    why: String,
}

impl<H: Harness> Walker<H> {
    pub(super) fn new() -> Self {
        Self { runtime: runtime(), kept: RefCell::new(None), harness: PhantomData, tally: RefCell::default() }
    }

    /// The walk of this seed. After a failure, many more and ever shorter walks.
    pub(super) fn follow(&self, seed: u64, steps: usize) -> Result<(), Difference> {
        let mut runner = TestRunner::new(Config {
            max_shrink_time: u32::try_from(CUTTING.as_millis()).unwrap_or(u32::MAX),
            max_shrink_iters: 4096,
            ..seed::config(seed)
        });
        let drawn = runner.run(&ModelWalk::sequential_strategy(steps), |(_, moves, seen)| {
            let called = || {
                // First leaves out the calls that were never reached.
                if let Some(seen) = &seen {
                    seen.fetch_add(1, Ordering::Relaxed);
                }
            };
            self.walk(&moves, called).map_err(|failure| TestCaseError::fail(failure.why))
        });
        match drawn {
            Ok(()) => Ok(()),
            Err(TestError::Fail(why, (_, moves, _))) => {
                let failure = self.leave_out(moves).unwrap_or_else(|| Failure {
                    calls: Vec::new(),
                    why: format!("{why}\nThe shortened walk did not fail when it ran once more."),
                });
                Err(Difference { seed, steps, calls: failure.calls, why: failure.why })
            }
            Err(TestError::Abort(why)) => panic!("no walk could be drawn: {why}"),
        }
    }

    /// Leaves out calls one by one while the walk still fails. Returns `None` if the walk does not fail.
    fn leave_out(&self, mut moves: Vec<ActOnHandle>) -> Option<Failure> {
        let mut failure = self.walk(&moves, || {}).err()?;
        let end = Instant::now() + CUTTING;
        let mut needed = 0;
        // The last call is needed, because it fails.
        while needed + 1 < moves.len() && Instant::now() < end {
            let mut fewer = moves.clone();
            fewer.remove(moves.len() - 2 - needed);
            match self.walk(&fewer, || {}) {
                Ok(()) => needed += 1,
                Err(shorter) => (failure, moves, needed) = (shorter, fewer, 0),
            }
        }
        Some(failure)
    }

    /// Makes the calls. `called` gets each call before it is made.
    fn walk(&self, moves: &[ActOnHandle], called: impl Fn()) -> Result<(), Failure> {
        let mut calls = Vec::new();
        let mut tally = self.tally.borrow_mut();
        let trail = Trail::of("lockstep");
        let walk = async {
            let bench = match self.kept.take() {
                Some(kept) => kept.emptied().await,
                None => Bench::on(H::start().await).await,
            };
            let walked = go(&bench, moves, called, &mut calls, &mut tally).await;
            self.kept.replace(Some(bench));
            walked
        };
        let walked = self.runtime.block_on(guarded(&trail, Box::pin(walk))).flatten();
        walked.map_err(|why| Failure { calls, why: why + &trail.errors() })
    }
}

impl<H> Drop for Walker<H> {
    fn drop(&mut self) {
        let _in_it = self.runtime.enter();
        drop(self.kept.take());
    }
}

/// One walk of a case of the suite, on an empty store. A case has no time to shorten it.
pub(crate) async fn on_bench(bench: &Bench, seed: u64, steps: usize) -> Result<(), String> {
    let (_, moves, _) = seed::draw(&ModelWalk::sequential_strategy(steps), seed);
    let mut calls = Vec::new();
    go(bench, &moves, || {}, &mut calls, &mut Tally::default()).await.map_err(|why| {
        format!(
            "{why}\n  after these calls to an empty store:\n    {}\n  With IDEM_LOCKSTEP_SEED={seed}, \
             `lockstep::run::<YourHarness>(1, {steps})` shortens this list.",
            calls.join("\n    ")
        )
    })
}

async fn go(
    bench: &Bench,
    moves: &[ActOnHandle],
    called: impl Fn(),
    calls: &mut Vec<String>,
    tally: &mut Tally,
) -> Result<(), String> {
    let mut model =
        Model::start([&bench.store, &bench.other].map(Arc::clone), bench.understatement()).await?;
    for next in moves {
        called();
        if let Some(by) = model.too_close() {
            calls.push(format!("Elapse({by:?}), so that no end comes during the next call"));
            model.elapse(bench, by).await?;
        }
        // The answer is added once it has arrived. If it never arrives, the list shows the call alone.
        let number = calls.len();
        calls.push(format!("{next:?}"));
        let (call, reply) = model.go(bench, next).await?;
        calls[number] = format!("{next:?}: {reply}");
        tally.count(call, reply);
    }
    model.compare_all().await
}
