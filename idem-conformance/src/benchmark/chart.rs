//! Draws a dot plot with one panel for each workload.
//!
//! Rates differ by factors of thousands, so the axis is logarithmic. The length of a bar would mean nothing.

use std::fmt;

use super::Measurement;

/// Okabe and Ito's colours, which stay distinct with colour blindness.
const COLOURS: [&str; 6] = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9"];
// In pixels: the height of a row, the gap below a group, a panel's heading, and the length of the axis.
const ROW: usize = 18;
const GAP: usize = 8;
const HEAD: usize = 40;
const AXIS: f64 = 400.0;

pub(super) struct Chart<'a>(pub(super) &'a [Measurement]);

impl fmt::Display for Chart<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let panels = || self.0.chunk_by(|one, other| one.workload == other.workload);
        let left = 130 + 8 * self.0.iter().map(|it| it.store.chars().count()).max().unwrap_or(0);
        let (width, total) = (left + 660, HEAD + GAP + panels().map(height).sum::<usize>());
        let build = if cfg!(debug_assertions) { " (debug build)" } else { "" };
        writeln!(
            f,
            "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{total}' \
             viewBox='0 0 {width} {total}' font-family='sans-serif' font-size='12' fill='#222' role='img'>\n\
             <title>Rates and latencies of stores</title><rect width='100%' height='100%' fill='#fff'/>\n\
             <text x='16' y='28' font-size='16'>Operations a second, on a logarithmic scale{build}</text>"
        )?;
        let mut top = HEAD;
        for panel in panels() {
            writeln!(f, "<g transform='translate({left} {top})' text-anchor='end'>")?;
            self.panel(f, panel, left - 16)?;
            writeln!(f, "</g>")?;
            top += height(panel);
        }
        writeln!(f, "</svg>")
    }
}

impl Chart<'_> {
    /// The axis begins at x = 0, and the labels at `-margin`.
    fn panel(&self, f: &mut fmt::Formatter<'_>, panel: &[Measurement], margin: usize) -> fmt::Result {
        let power = |it: &Measurement| it.rate.clamp(1.0, 1e9).log10();
        let low = self.0.iter().map(power).fold(8.0, f64::min).floor();
        let high = self.0.iter().map(power).fold(low + 1.0, f64::max).ceil();
        let x = |power: f64| (power - low) / (high - low) * AXIS;
        let title = panel.first().map_or("", |it| it.workload.name()).replace('_', " ");
        writeln!(
            f,
            "<g font-weight='bold'><text x='-{margin}' y='30' text-anchor='start' font-size='14'>{title}</text>\
             <text x='490' y='30'>rate</text><text x='565' y='30'>p50</text><text x='640' y='30'>p99</text></g>"
        )?;
        let ticks =
            (0..).map(f64::from).zip(["1", "10", "100", "1k", "10k", "100k", "1M", "10M", "100M", "1G"]);
        for (power, label) in ticks.filter(|(power, _)| (low..=high).contains(power)) {
            let (x, bottom) = (x(power), height(panel) - GAP);
            writeln!(
                f,
                "<text x='{x:.1}' y='30' text-anchor='middle'>{label}</text>\
                 <path d='M{x:.1} 36V{bottom}' stroke='#ccc'/>"
            )?;
        }
        let mut y = HEAD + ROW / 2;
        for level in levels(panel) {
            let in_flight = level.first().map_or(0, |it| it.in_flight);
            writeln!(
                f,
                "<text x='-{margin}' y='{y}' dy='4' text-anchor='start'>{in_flight} in flight</text>"
            )?;
            for (it, colour) in level.iter().zip(COLOURS.iter().cycle()) {
                let name = it.store.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
                let (x, Measurement { rate, p50, p99, .. }) = (x(power(it)), it);
                writeln!(
                    f,
                    "<g transform='translate(0 {y})'><text x='-12' y='4'>{name}</text>\
                     <path d='M0 0H{AXIS}' stroke='#eee'/><circle cx='{x:.1}' r='5' fill='{colour}'/>\
                     <text x='490' y='4'>{rate:.0}</text><text x='565' y='4'>{p50:.1?}</text>\
                     <text x='640' y='4'>{p99:.1?}</text></g>"
                )?;
                y += ROW;
            }
            y += GAP;
        }
        Ok(())
    }
}

fn levels(panel: &[Measurement]) -> impl Iterator<Item = &[Measurement]> {
    panel.chunk_by(|one, other| one.in_flight == other.in_flight)
}

fn height(panel: &[Measurement]) -> usize {
    HEAD + panel.len() * ROW + levels(panel).count() * GAP
}
