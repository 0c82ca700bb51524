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
pub struct Report {
    /// Sorted by workload, by the number in flight, and by the order in which the stores were added.
    pub measurements: Vec<Measurement>,
    /// The whole charges of `idem bench`, in the same order.
    pub(super) charges: Vec<Measurement>,
    /// Why some of these have no row.
    pub(super) failures: Vec<String>,
}

impl Report {
    /// Returns a JSON object with the table in `text`, and `measurements`. Each of these has `store`,
    /// `workload`, `in_flight`, `operations`, `rate`, `slowest_rate`, `fastest_rate`, `p50_seconds` and
    /// `p99_seconds`. It also has the `ratio` to the first store, which is `null` for that one, and `is_noise`,
    /// which says that the ranges of the two overlap.
    pub fn json(&self) -> String {
        let rows = |measurements| Table(measurements).rows().map(|row| row.json()).collect::<Vec<_>>();
        let text = format!("{}{}", Table(&self.measurements), legend(&self.measurements));
        json!({
            "measurements": rows(&self.measurements),
            "charges": rows(&self.charges),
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
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Table(&self.measurements))?;
        if !self.charges.is_empty() {
            writeln!(
                f,
                "\nThose are calls of the store alone. These are whole charges, through the engine:\n"
            )?;
            write!(f, "{}", Table(&self.charges))?;
        }
        for failure in &self.failures {
            writeln!(f, "Charges failed on {failure}")?;
        }
        let all = [&self.measurements[..], &self.charges].concat();
        f.write_str(&legend(&all))?;
        if Table(&all).rows().any(|row| row.shows_a_difference()) {
            f.write_str(CHANCE)?;
        }
        Ok(())
    }
}

/// Explains the marks that these measurements get.
fn legend(measurements: &[Measurement]) -> String {
    let rows = || Table(measurements).rows();
    let lines = [
        (
            rows().any(|row| row.is_noise()),
            "noise: the range overlaps that of the first store, so this run does not show which is faster.\n",
        ),
        (
            rows().any(|row| row.has_few_operations()),
            "*: the slowest of fewer than 100 operations. Measure for longer.\n",
        ),
        (cfg!(debug_assertions), "This is a debug build. Measure with --release.\n"),
    ];
    lines.into_iter().filter_map(|(applies, line)| applies.then_some(line)).collect()
}
