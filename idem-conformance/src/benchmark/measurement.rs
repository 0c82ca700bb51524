//! What is measured, and the figures of one round.

use std::{ops::RangeInclusive, time::Duration};

/// What one operation of a measurement is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Workload {
    /// A claim of a random new key, and its completion with a response of 200 bytes.
    NewKeys,
    /// A claim of one of these completed keys, in turn.
    Replays,
    /// One of 1,000 claims of the same new key. One gets it, and the others are told to wait.
    Contended,
    /// A whole charge through the engine, booked with `begin`. Only `idem bench` measures it.
    #[doc(hidden)]
    Begin,
    /// The same, booked with a write set.
    #[doc(hidden)]
    WriteSet,
}

impl Workload {
    pub(super) const ALL: [Self; 3] = [Self::NewKeys, Self::Replays, Self::Contended];
    pub(super) const CHARGES: [Self; 2] = [Self::Begin, Self::WriteSet];

    /// Returns the name in tables and JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NewKeys => "new_keys",
            Self::Replays => "replays",
            Self::Contended => "contended",
            Self::Begin => "begin",
            Self::WriteSet => "write_set",
        }
    }
}

/// One store under one load, in the round with the median rate.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Measurement {
    /// The name of the store.
    pub store: String,
    /// What an operation is.
    pub workload: Workload,
    /// The number of concurrent callers.
    pub in_flight: usize,
    /// The operations of the round. With fewer than 100, `p99` is the slowest one.
    pub operations: usize,
    /// Operations a second, from the start of the first call to the end of the last.
    pub rate: f64,
    /// The rates from the slowest round to the fastest.
    pub rates: RangeInclusive<f64>,
    /// The median latency.
    pub p50: Duration,
    /// The 99th percentile of the latency, by nearest rank.
    pub p99: Duration,
    /// The claims of the round that have passed the wrapper. Those of charges are not counted.
    pub(super) claims: usize,
}

impl Measurement {
    /// Takes the round with the median rate, from rounds that are sorted by rate.
    pub(super) fn of_rounds(rounds: &[Self]) -> Option<Self> {
        let rates = rounds.first()?.rate..=rounds.last()?.rate;
        Some(Self { rates, ..rounds.get(rounds.len() / 2)?.clone() })
    }

    /// Whether the ranges of their rounds overlap, so that a difference between them is noise.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.rates.start() <= other.rates.end() && other.rates.start() <= self.rates.end()
    }

    pub(super) fn has_load_of(&self, other: &Self) -> bool {
        self.workload == other.workload && self.in_flight == other.in_flight
    }
}
