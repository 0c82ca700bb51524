//! Measures any store through its [`Harness`].
//!
//! [`run`] is the one call for the author of a store. [`Benchmark`] compares any number of stores:
//!
//! ```
//! use std::time::Duration;
//! use idem_conformance::{Harness, MemoryHarness, benchmark::Benchmark};
//!
//! # tokio::runtime::Runtime::new()?.block_on(async {
//! let benchmark = Benchmark::new().in_flight([8])?.each(Duration::from_millis(10))?;
//! let report = benchmark.store("memory", MemoryHarness::start().await).run().await?;
//! println!("{report}{}", report.json());
//! # Ok::<_, idem_core::BoxError>(()) })?;
//! # Ok::<_, idem_core::BoxError>(())
//! ```
//!
//! Callers use the store directly, without an engine, and each waits for its outcome before its next call. So
//! latencies are those at the given number in flight, not at a given rate. The stores take turns for three
//! rounds, and the round with the median rate is reported, with the range of all three and the ratio to the
//! first store that is not the memory store. A wrong outcome or an error ends the run.

mod chart;
mod counted;
mod measurement;
mod pairs;
mod report;
mod table;
mod workload;

use std::{
    any::{TypeId, type_name},
    collections::BTreeMap,
    fmt,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use async_trait::async_trait;
use counted::Counted;
use futures_util::future::BoxFuture;
use idem_core::{BoxError, KeyId, admin::Admin, error::Invalid};
pub use measurement::{Measurement, Workload};
pub use report::BenchmarkReport;

use crate::{Harness, MemoryHarness};

const ROUNDS: usize = 3;

/// Makes a whole charge of this kind under a new key.
type Charge = Arc<dyn Fn(Workload, KeyId) -> BoxFuture<'static, Result<(), BoxError>> + Send + Sync>;

/// Measures the store of `H` beside the memory store, and prints a table. Progress goes to standard error.
///
/// With the feature `sqlite`, it also measures SQLite in the folder for temporary files, and the ratios are to SQLite.
///
/// It takes up to about 20 seconds for each store, and starts its own runtime. Build with `--release`.
///
/// # Panics
/// If the store fails or returns a wrong outcome, or if it is called inside a runtime.
#[expect(clippy::print_stdout, clippy::print_stderr, reason = "printing is its purpose")]
pub fn run<H: Harness>() -> BenchmarkReport {
    let name = type_name::<H>().split('<').next().and_then(|path| path.rsplit("::").next());
    let measure = async {
        let benchmark = Benchmark::new().store("memory", MemoryHarness::start().await);
        #[cfg(feature = "sqlite")]
        let benchmark = benchmark.store("sqlite", crate::SqliteHarness::new().await?);
        benchmark
            .store(name.unwrap_or("store"), H::start().await)
            .progress(|line| eprintln!("{line}"))
            .run()
            .await
    };
    let runtime = tokio::runtime::Runtime::new().map_err(BoxError::from);
    let report = runtime.and_then(|runtime| runtime.block_on(measure));
    let report = report.unwrap_or_else(|error| panic!("{error}"));
    print!("{report}");
    report
}

/// The stores to compare, and the load for them.
#[must_use]
pub struct Benchmark {
    stores: Vec<(String, Box<dyn Subject>)>,
    /// By the name of their store.
    charges: BTreeMap<String, Charge>,
    in_flight: Vec<usize>,
    each: Duration,
    progress: Box<dyn FnMut(&str) + Send>,
}

impl Benchmark {
    /// Creates a benchmark without stores.
    pub fn new() -> Self {
        let (in_flight, each) = (vec![1, 8, 64, 256], Duration::from_secs(5));
        Self { stores: Vec::new(), charges: BTreeMap::new(), in_flight, each, progress: Box::new(|_| ()) }
    }

    /// Adds a store, which is [emptied](Harness::emptied) between rounds. A name that is taken gets a number.
    pub fn store(self, name: &str, harness: impl Harness) -> Self {
        self.wrapped(name, harness, |store| store)
    }

    /// Adds a store behind a wrapper, such as a cache. `wrap` is called for each round.
    pub fn wrapped(
        mut self,
        name: &str,
        harness: impl Harness,
        wrap: impl Fn(Arc<dyn Admin>) -> Arc<dyn Admin> + Send + 'static,
    ) -> Self {
        // A table and XML have no place for these.
        let name = name.replace(char::is_control, " ");
        let (mut unique, mut number) = (name.clone(), 1);
        while self.stores.iter().any(|(taken, _)| *taken == unique) {
            number += 1;
            unique = format!("{name} {number}");
        }
        self.stores.push((unique, Box::new((harness, wrap))));
        self
    }

    /// Also measures whole charges for the store that was added last. Not a stable interface.
    #[doc(hidden)]
    pub fn __with_charges(mut self, charge: Charge) -> Self {
        self.charges.extend(self.stores.last().map(|(name, _)| (name.clone(), charge)));
        self
    }

    /// Sets the numbers of concurrent callers. The default is 1, 8, 64 and 256.
    ///
    /// # Errors
    /// [`Invalid`] if there is none, or one is not between 1 and 10,000.
    pub fn in_flight(mut self, levels: impl IntoIterator<Item = usize>) -> Result<Self, Invalid> {
        self.in_flight = levels.into_iter().collect();
        self.in_flight.sort_unstable();
        self.in_flight.dedup();
        for end in [self.in_flight.first(), self.in_flight.last()] {
            let level = end.copied().unwrap_or(0);
            if !(1..=10_000).contains(&level) {
                return Err(Invalid::new("in_flight", "numbers from 1 to 10000").seen(level));
            }
        }
        Ok(self)
    }

    /// Sets the time for each store and number in flight, which all workloads and rounds share; default 5 s.
    ///
    /// Each caller makes at least one call. A workload ends its round early after 200,000 operations, which
    /// bounds memory and disk.
    ///
    /// # Errors
    /// [`Invalid`] if it is more than 24 hours.
    pub fn each(mut self, time: Duration) -> Result<Self, Invalid> {
        if time > Duration::from_hours(24) {
            return Err(Invalid::new("each", "at most 24 hours, in seconds").seen(time.as_secs()));
        }
        self.each = time;
        Ok(self)
    }

    /// Calls `show` with a line for people before each round of a store.
    pub fn progress(mut self, show: impl FnMut(&str) + Send + 'static) -> Self {
        self.progress = Box::new(show);
        self
    }

    /// Measures all stores, in tasks of the current runtime.
    ///
    /// # Errors
    /// If there is no store, or one fails, returns a wrong outcome or overruns its time by a minute.
    ///
    /// # Cancel safety
    /// A dropped call aborts its tasks and drops the harnesses.
    pub async fn run(self) -> Result<BenchmarkReport, BoxError> {
        let Self { mut stores, charges, in_flight, each, mut progress } = self;
        if stores.is_empty() {
            return Err(Invalid::new("stores", "at least one").seen(0).into());
        }
        let names: Vec<_> = stores.iter().map(|(name, _)| name.clone()).collect();
        let in_memory =
            stores.iter().filter(|(_, it)| it.is_in_memory()).map(|(name, _)| name.clone()).collect();
        let workloads = Workload::ALL.len() + if charges.is_empty() { 0 } else { Workload::CHARGES.len() };
        let time = each / u32::try_from(ROUNDS * workloads)?;
        let (mut turn, turns) = (0, in_flight.len() * ROUNDS * stores.len());
        let mut rounds = Vec::new();
        let mut failures = BTreeMap::new();
        for callers in in_flight.into_iter().flat_map(|callers| [callers; ROUNDS]) {
            for (name, subject) in std::mem::take(&mut stores) {
                turn += 1;
                progress(&format!("[{turn}/{turns}] {name}, {callers} in flight"));
                let round = workload::round(&name, subject.store(), callers, time).await;
                rounds.extend(round.map_err(|error| format!("{name}, {callers} in flight: {error}"))?);
                let kinds =
                    charges.get(&name).map(|charge| Workload::CHARGES.map(|it| (it, Arc::clone(charge))));
                for kind in kinds.into_iter().flatten() {
                    // The engine refuses what the store cannot take, which is a finding about this load alone.
                    let load = (name.clone(), callers, kind.0);
                    if failures.contains_key(&load) {
                        continue;
                    }
                    match workload::charges(&name, subject.store(), kind, callers, time).await {
                        Ok(round) => rounds.push(round),
                        Err(error) => {
                            drop(failures.insert(load, format!("{name}, {callers} in flight: {error}")));
                        }
                    }
                }
                stores.push((name, subject.emptied().await));
            }
            // No store always runs in the wake of the same other one.
            stores.reverse();
        }
        let row =
            |it: &Measurement| (it.workload, it.in_flight, names.iter().position(|name| *name == it.store));
        rounds.sort_by(|one, other| row(one).cmp(&row(other)).then(one.rate.total_cmp(&other.rate)));
        let rows =
            rounds.chunk_by(|one, other| row(one) == row(other)).filter(|rounds| rounds.len() == ROUNDS);
        let rows = rows.filter_map(Measurement::of_rounds);
        let (measurements, charges) = rows.partition(|it| Workload::ALL.contains(&it.workload));
        Ok(BenchmarkReport { measurements, charges, in_memory, failures: failures.into_values().collect() })
    }
}

impl Default for Benchmark {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Benchmark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Benchmark")
            .field("in_flight", &self.in_flight)
            .field("each", &self.each)
            .finish_non_exhaustive()
    }
}

/// A store with its wrapper.
#[derive(Clone)]
struct Handle {
    store: Arc<dyn Admin>,
    /// The claims that have passed the wrapper.
    claims: Arc<AtomicUsize>,
}

/// A harness of any type, with its wrapper.
#[async_trait]
trait Subject: Send {
    fn store(&self) -> Handle;
    fn is_in_memory(&self) -> bool;
    async fn emptied(self: Box<Self>) -> Box<dyn Subject>;
}

#[async_trait]
impl<H: Harness, W: Fn(Arc<dyn Admin>) -> Arc<dyn Admin> + Send + 'static> Subject for (H, W) {
    fn store(&self) -> Handle {
        let claims = Arc::default();
        let counted = Counted { store: self.0.store(), claims: Arc::clone(&claims) };
        Handle { store: self.1(Arc::new(counted)), claims }
    }

    fn is_in_memory(&self) -> bool {
        TypeId::of::<H>() == TypeId::of::<MemoryHarness>()
    }

    async fn emptied(self: Box<Self>) -> Box<dyn Subject> {
        let (harness, wrap) = *self;
        Box::new((harness.emptied().await, wrap))
    }
}
