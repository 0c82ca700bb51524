//! The figures of a benchmark, as text and as JSON.

use std::fmt;

use serde_json::json;

use super::{Measurement, chart::Chart, pairs::Pairs, table::Table};

/// Of the 20 orders in which twice three rounds can fall, two have no overlap.
const CHANCE: &str = "\
Even between equal stores, about one ratio in ten is not marked as noise. Repeat the run before you trust a small
difference.
";

/// The result of a benchmark. `Display` gives a table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BenchmarkReport {
    /// Sorted by workload, by the number in flight, and by the order in which the stores were added.
    pub measurements: Vec<Measurement>,
    /// The whole charges of `idem bench`, in the same order.
    pub(super) charges: Vec<Measurement>,
    /// The stores that are the memory store, with or without a wrapper.
    pub(super) in_memory: Vec<String>,
    /// Why some charges have no row.
    pub(super) failures: Vec<String>,
}

impl BenchmarkReport {
    /// Returns a JSON object with the table in `text`, and a list of `measurements`. Each measurement has
    /// `store`, `workload`, `in_flight`, `operations`, `rate`, `slowest_rate`, `fastest_rate`, `p50_seconds`
    /// and `p99_seconds`.
    ///
    /// A measurement also has `ratio`, which is its rate divided by that of the first store, or `null` for
    /// the first store itself. `is_noise` says that the ranges of the two stores' rates overlap. Here the
    /// first store may be the memory store, which `Display` passes over.
    pub fn json(&self) -> String {
        let [calls, charges] =
            [&self.measurements, &self.charges].map(|measurements| Table { measurements, baseline: None });
        let rows = |table: Table<'_>| table.rows().map(|row| row.json()).collect::<Vec<_>>();
        let text = format!("{calls}{}", legend(&[calls]));
        json!({
            "measurements": rows(calls),
            "charges": rows(charges),
            "failed_charges": self.failures,
            "text": text.trim_end(),
        })
        .to_string()
    }

    /// Returns a chart as an SVG document.
    pub fn svg(&self) -> String {
        Chart(&self.measurements).to_string()
    }

    /// Compares each second store with the one before it. Not a stable interface.
    #[doc(hidden)]
    pub fn __pairs(&self) -> String {
        Pairs(&[&self.measurements[..], &self.charges].concat()).to_string()
    }

    /// Nobody chooses between memory and a database by their speed, and beside memory all databases look alike.
    fn against_first_durable<'a>(&self, measurements: &'a [Measurement]) -> Table<'a> {
        let durable = measurements.iter().find(|it| !self.in_memory.contains(&it.store));
        Table { measurements, baseline: durable.or(measurements.first()).map(|it| it.store.as_str()) }
    }
}

impl fmt::Display for BenchmarkReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tables = [&self.charges, &self.measurements].map(|rows| self.against_first_durable(rows));
        let [charges, calls] = tables;
        if !self.charges.is_empty() {
            writeln!(
                f,
                "Whole charges through the engine, which show the faster store for a service{}\n",
                of_ratios(charges)
            )?;
            write!(f, "{charges}")?;
        }
        for failure in &self.failures {
            writeln!(f, "Charges failed on {failure}")?;
        }
        if !self.charges.is_empty() {
            writeln!(f)?;
        }
        write!(f, "Calls of the store alone{}\n\n{calls}{}", of_ratios(calls), legend(&tables))?;
        if tables.into_iter().flat_map(Table::rows).any(|row| row.shows_a_difference()) {
            f.write_str(CHANCE)?;
        }
        Ok(())
    }
}

/// Ends the heading of a table.
fn of_ratios(table: Table<'_>) -> String {
    match table.baseline.filter(|_| table.rows().any(|row| row.is_noise() || row.shows_a_difference())) {
        Some(baseline) => {
            format!(".\nA ratio above 1 is faster than {baseline}, unless it is marked as noise:")
        }
        None => ":".to_owned(),
    }
}

/// Explains the marks that these tables have.
fn legend(tables: &[Table<'_>]) -> String {
    let rows = || tables.iter().flat_map(|table| table.rows());
    let lines = [
        (
            rows().any(|row| row.is_noise()),
            "noise: the ranges of the two stores overlap, so this run does not show which is faster.\n",
        ),
        (
            rows().any(|row| row.has_few_operations()),
            "*: the slowest of fewer than 100 operations. Measure for longer.\n",
        ),
        (cfg!(debug_assertions), "This is a debug build. Measure with --release.\n"),
    ];
    lines.into_iter().filter_map(|(applies, line)| applies.then_some(line)).collect()
}
