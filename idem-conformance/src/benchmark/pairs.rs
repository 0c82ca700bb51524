//! Compares each cached store with the same store alone, for `idem bench --redis`.

use std::fmt::{self, Write as _};

use super::{Measurement, Workload};

/// Measurements in which each store is followed by the same store behind the cache.
pub(super) struct Pairs<'a>(pub(super) &'a [Measurement]);

impl fmt::Display for Pairs<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stores = distinct(self.0.iter().map(|row| row.store.as_str()));
        for [bare, cached] in stores.as_chunks().0 {
            writeln!(f, "\n{cached} against {bare}:")?;
            write_table(f, self.0, bare, cached)?;
        }
        Ok(())
    }
}

/// Writes a line for each workload, with a column for each number in flight.
fn write_table(text: &mut fmt::Formatter<'_>, rows: &[Measurement], bare: &str, cached: &str) -> fmt::Result {
    let loads = distinct(rows.iter().map(|row| row.in_flight));
    let heads = loads.iter().map(|load| format!("{load} IN FLIGHT"));
    write_line(text, "WORKLOAD", heads)?;

    let find = |store: &str, workload: Workload, load: usize| {
        rows.iter().find(|row| row.store == store && row.workload == workload && row.in_flight == load)
    };
    let own_rows = rows.iter().filter(|row| row.store == bare);
    for workload in distinct(own_rows.map(|row| row.workload)) {
        let cells = loads.iter().map(|&load| ratio(find(bare, workload, load), find(cached, workload, load)));
        write_line(text, workload.name(), cells)?;
    }
    write_line(text, "spared", loads.iter().map(|&load| spared(find(cached, Workload::Contended, load))))
}

impl Measurement {
    /// The percentage of the claims of `contended` that a cache has kept from the store.
    pub(super) fn spared(&self) -> Option<usize> {
        let percent = (self.operations.saturating_sub(self.claims) * 100).checked_div(self.operations);
        percent.filter(|_| self.workload == Workload::Contended)
    }
}

fn spared(cached: Option<&Measurement>) -> String {
    cached.and_then(Measurement::spared).map_or_default(|percent| format!("{percent} %"))
}

fn write_line(
    text: &mut fmt::Formatter<'_>,
    first: &str,
    cells: impl Iterator<Item = String>,
) -> fmt::Result {
    let mut line = format!("{first:9}");
    for cell in cells {
        write!(line, "  {cell:15}")?;
    }
    writeln!(text, "{}", line.trim_end())
}

/// Charges that have failed have no row.
fn ratio(bare: Option<&Measurement>, cached: Option<&Measurement>) -> String {
    let Some((bare, cached)) = bare.zip(cached) else { return "failed".to_owned() };
    let mark = if cached.overlaps(bare) { " noise" } else { "" };
    format!("{:.2}{mark}", cached.rate / bare.rate)
}

/// Returns each value once, in the order of its first appearance.
fn distinct<T: PartialEq>(values: impl Iterator<Item = T>) -> Vec<T> {
    let mut seen = Vec::new();
    for value in values {
        if !seen.contains(&value) {
            seen.push(value);
        }
    }
    seen
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Its rounds differ from `rate` by up to 10.
    fn charges(store: &str, in_flight: usize, rate: f64) -> Measurement {
        Measurement {
            store: store.to_owned(),
            workload: Workload::Begin,
            in_flight,
            operations: 200,
            claims: 50,
            rate,
            rates: rate - 10.0..=rate + 10.0,
            p50: Duration::ZERO,
            p99: Duration::ZERO,
        }
    }

    #[test]
    fn a_ratio_and_its_noise_ignore_the_first_store_and_a_failed_load_has_none() {
        let rows = [
            charges("sqlite", 1, 50.0),
            charges("sqlite+redis", 1, 50.0),
            charges("postgres", 1, 100.0),
            charges("postgres+redis", 1, 50.0),
            charges("postgres", 8, 200.0),
            charges("postgres+redis", 8, 210.0),
            charges("postgres", 64, 300.0),
            Measurement { workload: Workload::Contended, ..charges("postgres+redis", 8, 900.0) },
        ];
        let expected = "
postgres+redis against postgres:
WORKLOAD   1 IN FLIGHT      8 IN FLIGHT      64 IN FLIGHT
begin      0.50             1.05 noise       failed
spared                      75 %
";
        let text = Pairs(&rows).to_string();
        assert!(text.ends_with(expected), "{text}");
    }
}
