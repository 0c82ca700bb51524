//! Linearizability check: a few callers use one key at the same time, and some order of their calls must
//! explain all outcomes.

mod plan;
mod play;
mod search;
#[cfg(test)]
mod tests;

use std::{fmt, ops::Range, sync::Arc, time::Duration};

use idem_core::store::Record;
use plan::Answers;
pub(crate) use play::Op;
use play::play;
use search::{Closest, Seen, Verdict, search};

use crate::{
    Harness, Tally,
    bench::{Bench, OVERLAP},
    guard::{guarded, runtime},
    judge::Window,
    seed, show,
    trail::Trail,
};

/// The number of histories that share a store. Each leaves a few records, and time passes for all of them.
pub(crate) const SHARE: usize = 100;
/// The limit of steps for one search. Of 5,000 histories of the memory store none took more than 164 steps.
const STEPS: usize = 100_000;

/// Runs two to four callers on one key, `histories` times. Looks for an order of their calls in which
/// [`idem_core::store::state`] gives each call the outcome that it got.
///
/// A *history* is one such run, with at most 24 calls over `Harness::store` and `Harness::second`: claims,
/// claims sent again, renewals, lease releases, checkpoints, ends, decisions, looks and sweeps. At its start,
/// the key is free, claimed, past its lease, with a start record, in doubt, released, completed or expired.
/// Time passes only between histories.
///
/// Some replies and requests are lost, and some calls arrive late. So in the order, a call that returned
/// `Unknown` may stand at any point after its start, or be missing. A call that returned an outcome before
/// another call began must come first. If [`Harness::understatement`] is not zero, a cache may answer
/// `InProgress` at any time.
///
/// [`suite!`](crate::suite!) runs up to 100 histories. Call this function for more, or to repeat a seed.
///
/// The same seeds give the same callers, but not the same history. Seeds count from 0. `IDEM_LINEAR_SEED` sets another first
/// seed, and `IDEM_LINEAR_HISTORIES` sets the number of histories. The returned tally lets a test check that calls did overlap.
///
/// # Panics
/// Panics with the first history that is [`Unexplained`]. Also panics if one of the two variables is not a number, and inside a
/// runtime, because each call starts a runtime of its own.
pub fn run<H: Harness>(histories: u64) -> Tally {
    let first = seed::number("IDEM_LINEAR_SEED").unwrap_or(0);
    let histories = seed::number("IDEM_LINEAR_HISTORIES").unwrap_or(histories);
    check::<H>(first..first + histories).unwrap_or_else(|unexplained| panic!("{unexplained}"))
}

/// Like [`run`], but with one history for each of these seeds.
///
/// # Errors
/// The first history that is [`Unexplained`].
///
/// # Panics
/// Panics inside a runtime.
pub fn check<H: Harness>(seeds: Range<u64>) -> Result<Tally, Unexplained> {
    runtime().block_on(async {
        let mut bench = Bench::on(H::start().await).await;
        let mut tally = Tally::default();
        for (number, seed) in seeds.enumerate() {
            if number > 0 && number % SHARE == 0 {
                bench = Bench::on(H::start().await).await;
            }
            let trail = Trail::of("linear");
            let explained = guarded(&trail, Box::pin(history(&bench, seed, &mut tally))).await.flatten();
            explained.map_err(|why| Unexplained { seed, why: why + &trail.errors() })?;
        }
        Ok(tally)
    })
}

/// One history of a case of the suite.
pub(crate) async fn on_bench(bench: &Bench, seed: u64) -> Result<(), Unexplained> {
    history(bench, seed, &mut Tally::default()).await.map_err(|why| Unexplained { seed, why })
}

async fn history(bench: &Bench, seed: u64, tally: &mut Tally) -> Result<(), String> {
    let (opening, callers) = seed::draw(&plan::plan(), seed);
    let id = bench.id();
    let claim = opening.arrange(bench, &id).await;
    let handles = [Arc::clone(&bench.store), Arc::clone(&bench.other)];
    let before = bench.record(&id).await;
    let answers = Answers { claim, found: before.clone() };
    let opened = bench.now().await;
    let ops = play(&handles, &id, answers, callers).await;
    let window = bench.window_since(opened).await;
    explain(before.as_ref(), &ops, window)
        .map_err(|why| format!("first {}\n{why}", show::record(before.as_ref())))?;
    // Removes all records, so that the sweeps of the next history do not find them.
    bench.elapse(Duration::from_hours(72)).await;
    bench.store.sweep(u32::MAX).await.expect("a sweep");
    for op in &ops {
        let word = op.reply.as_ref().map_or("unknown", |(reply, _)| reply.word(false));
        tally.count(op.step.method().name(), word);
        if ops.iter().any(|other| overlap(op, other)) {
            tally.count("overlap", op.step.method().name());
        }
    }
    Ok(())
}

/// Whether calls of two callers overlapped.
fn overlap(one: &Op, other: &Op) -> bool {
    let end = |op: &Op| op.reply.as_ref().map_or(u64::MAX, |(_, returned)| *returned);
    one.caller != other.caller && one.begun < end(other) && other.begun < end(one)
}

/// Explains a history, or returns its shortest beginning that has no explanation.
pub(crate) fn explain(before: Option<&Record>, ops: &[Op], window: Window) -> Result<(), String> {
    let verdict = |until| search(before, &cut(ops, until), window, STEPS);
    match verdict(u64::MAX) {
        Verdict::Linearizable => return Ok(()),
        Verdict::GaveUp => return Err(format!("no result after {STEPS} steps\n{}", List(ops, u64::MAX))),
        Verdict::NotLinearizable(_) => {}
    }
    let mut ends: Vec<_> = ops.iter().filter_map(|op| op.reply.as_ref()).map(|(_, end)| *end).collect();
    ends.sort_unstable();
    let shortest = ends.into_iter().find_map(|end| match verdict(end) {
        Verdict::NotLinearizable(closest) => Some((end, closest)),
        Verdict::Linearizable | Verdict::GaveUp => None,
    });
    let Some((end, closest)) = shortest else {
        return Err("only the whole history has no explanation".to_owned());
    };
    Err(format!("{}{closest}", List(ops, end)))
}

/// The part of the history up to this moment: calls that had begun, and answers that had arrived.
fn cut(ops: &[Op], until: u64) -> Vec<Seen<'_>> {
    let called = ops.iter().take_while(|op| op.begun < until);
    called.map(|op| Seen { step: &op.step, begun: op.begun, reply: op.reply_by(until) }).collect()
}

/// A history that no order of its calls explains.
#[derive(Clone, Debug)]
pub struct Unexplained {
    seed: u64,
    why: String,
}

impl Unexplained {
    /// The seed that gives the same callers again.
    pub fn seed(&self) -> u64 {
        self.seed
    }
}

impl std::error::Error for Unexplained {}

impl fmt::Display for Unexplained {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "no order of these calls on one key explains the answers; {}", self.why.trim_end())?;
        writeln!(f, "  likely cause: {OVERLAP}")?;
        write!(
            f,
            "With IDEM_LINEAR_SEED={} IDEM_LINEAR_HISTORIES=1, `linear::run` runs the same callers again.",
            self.seed
        )
    }
}

/// The history up to a moment.
struct List<'a>(&'a [Op], u64);

impl fmt::Display for List<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, op) in self.0.iter().take_while(|op| op.begun < self.1).enumerate() {
            write!(f, "{number:>4}. caller {}, {} to ", op.caller, op.begun)?;
            let call = show::step(&op.step);
            match op.reply_by(self.1) {
                Some((reply, end)) => writeln!(f, "{end}: {call} -> {}", show::reply(reply))?,
                None => writeln!(f, "?: {call} -> ?")?,
            }
        }
        Ok(())
    }
}

impl fmt::Display for Closest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let record = show::record(self.record.as_ref());
        writeln!(f, "The order {:?} explains the most. It leaves {record}; then", self.order)?;
        self.refused.iter().try_for_each(|(number, why)| writeln!(f, "{number:>4}. {why}"))
    }
}
