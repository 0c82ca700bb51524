//! The figures of a benchmark, as a table and as JSON.

use std::fmt;

use serde_json::json;

use super::{Measurement, chart::Chart};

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
