//! Draws the figures for the documentation, if `IDEM_WRITE_PICTURE` is set.

use std::{env, fs, ops::RangeInclusive};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/images/speed.svg");
/// They can be told apart on a light and on a dark page.
const COLOURS: [&str; 3] = ["#d9534f", "#5b8def", "#8a8a8a"];
const WIDE: f64 = 300.0;
const HIGH: f64 = 200.0;

/// The curves of all contestants, in the order in which they are added.
#[derive(Debug, Default)]
pub(crate) struct Picture(Vec<Curve>);

#[derive(Debug)]
struct Curve {
    name: &'static str,
    points: Vec<Point>,
}

#[derive(Debug)]
struct Point {
    in_flight: f64,
    rate: f64,
    most: f64,
}

impl Picture {
    /// Adds the operations per second and the 99th percentile in milliseconds.
    #[expect(clippy::cast_precision_loss, reason = "a small number")]
    pub(crate) fn add(&mut self, name: &'static str, in_flight: usize, rate: f64, most: f64) {
        let point = Point { in_flight: in_flight as f64, rate, most };
        match self.0.iter_mut().find(|curve| curve.name == name) {
            Some(curve) => curve.points.push(point),
            None => self.0.push(Curve { name, points: vec![point] }),
        }
    }

    pub(crate) fn write(&self) {
        if env::var_os("IDEM_WRITE_PICTURE").is_some() {
            fs::write(FILE, self.drawn()).expect("a picture");
        }
    }

    fn drawn(&self) -> String {
        let mut svg = vec![
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"-12 0 772 290\" width=\"772\"".to_owned(),
            "  font-family=\"sans-serif\" font-size=\"12\" fill=\"#808080\">".to_owned(),
        ];
        svg.extend(self.panel(50.0, "operations per second", |point| point.rate, 2..=6));
        svg.extend(self.panel(440.0, "99 of 100 end within, in ms", |point| point.most, -2..=3));
        for ((curve, colour), x) in self.0.iter().zip(COLOURS).zip([50, 250, 450]) {
            svg.push(format!("<text x=\"{x}\" y=\"280\" fill=\"{colour}\">&#9644; {}</text>", curve.name));
        }
        svg.push("</svg>\n".to_owned());
        svg.join("\n")
    }

    /// Draws one figure by the number in flight. Both scales are logarithmic, and `powers` of ten mark the vertical one.
    fn panel(
        &self,
        left: f64,
        title: &str,
        figure: impl Fn(&Point) -> f64,
        powers: RangeInclusive<i32>,
    ) -> Vec<String> {
        let (low, high) = (f64::from(*powers.start()), f64::from(*powers.end()));
        let across = |in_flight: f64| left + in_flight.log2() / 10.0 * WIDE;
        let up = |value: f64| 30.0 + (high - value.log10().clamp(low, high)) / (high - low) * HIGH;
        let mut svg = vec![format!("<text x=\"{left}\" y=\"15\" font-weight=\"bold\">{title}</text>")];
        for power in powers {
            let (value, end) = (10_f64.powi(power), left + WIDE);
            let (y, beside, below) = (up(value), left - 5.0, up(value) + 4.0);
            svg.push(format!(
                "<path d=\"M{left} {y:.0}H{end}\" stroke=\"#808080\" stroke-opacity=\".3\"/>
                 <text x=\"{beside}\" y=\"{below:.0}\" text-anchor=\"end\">{value}</text>"
            ));
        }
        for in_flight in [1.0, 32.0, 256.0, 1024.0] {
            let x = across(in_flight);
            svg.push(format!("<text x=\"{x:.0}\" y=\"250\" text-anchor=\"middle\">{in_flight}</text>"));
        }
        for (curve, colour) in self.0.iter().zip(COLOURS) {
            let points =
                curve.points.iter().map(|it| format!("{:.0},{:.0}", across(it.in_flight), up(figure(it))));
            let points = points.collect::<Vec<_>>().join(" ");
            svg.push(format!(
                "<polyline points=\"{points}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"2.5\"/>"
            ));
        }
        svg
    }
}
