//! Random walks that compare a store with the state functions after every call.

mod act;
mod draw;
mod model;
mod walk;
mod world;

use std::{fmt, ops::Range};

use walk::Walker;
pub(crate) use walk::on_bench;

use crate::{Harness, Tally, seed};

/// Makes `walks` walks of `steps` random calls, each on an empty store. Compares each outcome and each record
/// with the result of [`idem_core::store::state`] for the same call.
///
/// The calls use a few keys with similar names, requests with several bodies and fingerprint versions, claims sent again, fences
/// that are current, old or never given, every kind of checkpoint, decisions on new and old views of a record, sweeps, and time
/// that passes all ends. A walk that fails is shortened until it needs every call, and simplified as long as it still fails.
///
/// If a record shows the time of the store's clock, its other times may differ from that time by the duration of the call,
/// because a store may read its clock twice. Times that a call does not write must not change.
///
/// A walk makes no call within 7 seconds of the end of a lease, of a retention, or of the time in which an operation may be
/// repeated. So a slow machine changes no outcome.
///
/// If [`Harness::understatement`] is not zero, a cache may answer `InProgress` at any time, which the tally counts as
/// `"stale"`.
///
/// [`suite!`](crate::suite!) makes up to 30 walks of 40 calls. Call this function for more, or to shorten a walk that fails.
///
/// The same seeds give the same walks for every store. Seeds count from 0. `IDEM_LOCKSTEP_SEED` sets another first seed, and
/// `IDEM_LOCKSTEP_WALKS` sets the number of walks. The returned tally lets a test check that its walks covered everything.
///
/// # Panics
/// Panics with the [`Difference`] of the first walk that failed. Also panics if one of the two variables is not a number, and
/// inside a runtime, because each call starts a runtime of its own.
pub fn run<H: Harness>(walks: u64, steps: usize) -> Tally {
    let first = seed::number("IDEM_LOCKSTEP_SEED").unwrap_or(0);
    let walks = seed::number("IDEM_LOCKSTEP_WALKS").unwrap_or(walks);
    check::<H>(first..first + walks, steps).unwrap_or_else(|difference| panic!("{difference}"))
}

/// Like [`run`], but with one walk for each of these seeds.
///
/// # Errors
/// The [`Difference`] of the first walk that failed.
///
/// # Panics
/// Panics inside a runtime.
pub fn check<H: Harness>(seeds: Range<u64>, steps: usize) -> Result<Tally, Difference> {
    let walker = Walker::<H>::new();
    for seed in seeds {
        walker.follow(seed, steps)?;
    }
    Ok(walker.tally.take())
}

/// A difference between a store and the state functions, with the shortest walk that was found for it.
#[derive(Clone, Debug)]
pub struct Difference {
    seed: u64,
    steps: usize,
    calls: Vec<String>,
    why: String,
}

impl Difference {
    /// The seed of the walk.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// The number of calls in that walk, including the last one.
    pub fn calls(&self) -> usize {
        self.calls.len()
    }
}

impl std::error::Error for Difference {}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = if self.calls.is_empty() {
            "as soon as it starts:"
        } else {
            "at the last of these calls to an empty store:"
        };
        writeln!(f, "the store and the state functions differ {at}")?;
        for (number, call) in self.calls.iter().enumerate() {
            writeln!(f, "{:>4}. {call}", number + 1)?;
        }
        writeln!(f, "{}", self.why)?;
        write!(
            f,
            "Shortened from a walk of {} calls; IDEM_LOCKSTEP_SEED={} IDEM_LOCKSTEP_WALKS=1 runs it \
             again.",
            self.steps, self.seed
        )
    }
}
