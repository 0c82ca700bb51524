//! Measurements side by side: each beside one store under the same load.

use std::fmt;

use serde_json::{Value, json};

use super::Measurement;

/// With fewer operations, the 99th percentile is the slowest one.
const ENOUGH_FOR_P99: usize = 100;

pub(super) struct Row<'a> {
    measurement: &'a Measurement,
    /// The baseline under the same load, unless this is the one.
    first: Option<&'a Measurement>,
}

impl Row<'_> {
    fn ratio(&self) -> Option<f64> {
        self.first.map(|first| self.measurement.rate / first.rate)
    }

    /// Whether the range of the rounds overlaps that of the baseline.
    pub(super) fn is_noise(&self) -> bool {
        self.first.is_some_and(|first| self.measurement.overlaps(first))
    }

    pub(super) fn shows_a_difference(&self) -> bool {
        self.first.is_some() && !self.is_noise()
    }

    pub(super) fn has_few_operations(&self) -> bool {
        self.measurement.operations < ENOUGH_FOR_P99
    }

    pub(super) fn json(&self) -> Value {
        let it = self.measurement;
        json!({
            "store": it.store,
            "workload": it.workload.name(),
            "in_flight": it.in_flight,
            "operations": it.operations,
            "rate": it.rate,
            "slowest_rate": it.rates.start(),
            "fastest_rate": it.rates.end(),
            "ratio": self.ratio(),
            "is_noise": self.is_noise(),
            "spared_percent": it.spared(),
            "p50_seconds": it.p50.as_secs_f64(),
            "p99_seconds": it.p99.as_secs_f64(),
        })
    }
}

#[derive(Clone, Copy)]
pub(super) struct Table<'a> {
    pub(super) measurements: &'a [Measurement],
    /// The store to which the ratios refer. `None` is the first one under each load.
    pub(super) baseline: Option<&'a str>,
}

impl<'a> Table<'a> {
    pub(super) fn rows(self) -> impl Iterator<Item = Row<'a>> {
        self.measurements.chunk_by(Measurement::has_load_of).flat_map(move |stores| {
            let first = stores.iter().find(|it| self.baseline.is_none_or(|name| it.store == name));
            stores
                .iter()
                .map(move |it| Row { measurement: it, first: first.filter(|first| first.store != it.store) })
        })
    }
}

impl fmt::Display for Table<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.measurements.iter().map(|it| it.store.chars().count()).fold(5, usize::max);
        let ratio = if self.rows().any(|row| row.first.is_some()) { "    RATIO" } else { "" };
        writeln!(
            f,
            "WORKLOAD   IN FLIGHT  {:width$}  OPERATIONS/S    MEDIAN      99 %     RANGE OF ROUNDS{ratio}",
            "STORE"
        )?;
        for row in self.rows() {
            let Measurement { store, workload, in_flight, rate, rates, p50, p99, .. } = row.measurement;
            let workload = workload.name();
            let mark = if row.has_few_operations() { '*' } else { ' ' };
            let range = format!("{:.0} to {:.0}", rates.start(), rates.end());
            write!(
                f,
                "{workload:9}  {in_flight:9}  {store:width$}  {rate:12.0}  {p50:>8.1?}  {p99:>8.1?}{mark} {range:>18}"
            )?;
            if let Some(ratio) = row.ratio() {
                // A store on a disk has a hundredth of the rate of one in memory, or less.
                let digits = if ratio < 0.1 { 4 } else { 2 };
                write!(f, "  {ratio:7.digits$}{}", if row.is_noise() { " noise" } else { "" })?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}
