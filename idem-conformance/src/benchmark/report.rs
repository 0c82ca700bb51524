//! The figures of a benchmark, as a table and as JSON.

use std::{fmt, time::Duration};

use serde_json::json;

use super::{Workload, chart::Chart};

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
    /// Operations a second, from the first call to the last answer.
    pub rate: f64,
    /// The median latency.
    pub p50: Duration,
    /// The 99th percentile of the latency, by nearest rank.
    pub p99: Duration,
}

impl Measurement {
    #[expect(clippy::cast_precision_loss, reason = "a round has far fewer than 2^52 operations")]
    pub(super) fn of(
        store: &str,
        workload: Workload,
        in_flight: usize,
        mut latencies: Vec<Duration>,
        elapsed: Duration,
    ) -> Self {
        latencies.sort_unstable();
        let operations = latencies.len();
        let [p50, p99] = [50, 99].map(|percent| {
            latencies.get((operations * percent).div_ceil(100).saturating_sub(1)).copied().unwrap_or_default()
        });
        let rate = operations as f64 / elapsed.max(Duration::from_nanos(1)).as_secs_f64();
        Self { store: store.to_owned(), workload, in_flight, operations, rate, p50, p99 }
    }
}

/// The result of a benchmark. `Display` gives a table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// Sorted by workload, by the number in flight, and by the order in which the stores were added.
    pub measurements: Vec<Measurement>,
}

impl Report {
    /// Returns a JSON object with the table in `text`, and `measurements`. Each of these has `store`,
    /// `workload`, `in_flight`, `operations`, `rate`, `p50_seconds` and `p99_seconds`.
    pub fn json(&self) -> String {
        let measurements = self.measurements.iter().map(|it| {
            json!({
                "store": it.store,
                "workload": it.workload.name(),
                "in_flight": it.in_flight,
                "operations": it.operations,
                "rate": it.rate,
                "p50_seconds": it.p50.as_secs_f64(),
                "p99_seconds": it.p99.as_secs_f64(),
            })
        });
        let text = self.to_string();
        json!({ "measurements": measurements.collect::<Vec<_>>(), "text": text.trim_end() }).to_string()
    }

    /// Returns a chart as an SVG document.
    pub fn svg(&self) -> String {
        Chart(&self.measurements).to_string()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.measurements.iter().map(|it| it.store.chars().count()).fold(5, usize::max);
        writeln!(f, "WORKLOAD   IN FLIGHT  {:width$}  OPERATIONS/S    MEDIAN      99 %", "STORE")?;
        for Measurement { store, workload, in_flight, rate, p50, p99, .. } in &self.measurements {
            let workload = workload.name();
            writeln!(
                f,
                "{workload:9}  {in_flight:9}  {store:width$}  {rate:12.0}  {p50:>8.1?}  {p99:>8.1?}"
            )?;
        }
        if cfg!(debug_assertions) {
            writeln!(f, "This is a debug build. Measure with --release.")?;
        }
        Ok(())
    }
}
