//! Draws the ratios on Postgres for the manual, if `IDEM_WRITE_PICTURE` names a file.

use std::{env, fs};

use crate::{Job, Ratio};

/// It can be seen on a light and on a dark page.
const COLOUR: &str = "#5b8def";
const ROWS: [(Job, &str, &str); 4] = [
    (Job::Charge, "idem", "the README's charge"),
    (Job::Charge, "set", "the same with a write set"),
    (Job::AtMostOnce, "idem", "at_most_once"),
    (Job::Replay, "idem", "a replay"),
];

pub(crate) fn write(ratios: &[Ratio]) {
    let Some(file) = env::var_os("IDEM_WRITE_PICTURE") else { return };
    let mut svg = vec![
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 164" width="800" font-family="sans-serif" font-size="13" fill="#808080">"##.to_owned(),
        r#"<text y="158">Requests a second, divided by those of SQL by hand. Left of the line is slower. The scale is logarithmic.</text>"#.to_owned(),
    ];
    let panels = [(1, 290.0), (32, 450.0), (256, 650.0)];
    for (in_flight, x) in panels {
        svg.push(format!(
            r#"<text x="{x}" y="14" text-anchor="middle" font-weight="bold">{in_flight} in flight</text>"#
        ));
        svg.push(format!(r##"<path d="M{x} 22V136" stroke="#808080"/>"##));
    }
    for ((job, way, label), y) in ROWS.into_iter().zip((40..).step_by(26)) {
        let row: Vec<&Ratio> = ratios.iter().filter(|it| it.job == job && it.way == way).collect();
        svg.extend(row.first().map(|_| format!(r#"<text y="{y}" dy="4">{label}</text>"#)));
        for (Ratio { median, .. }, (_, x)) in row.into_iter().zip(panels) {
            let length = median.log2() * 34.0;
            svg.push(format!(r#"<path d="M{x} {y}h{length:.0}" stroke="{COLOUR}" stroke-width="16"/>"#));
            svg.push(format!(
                r#"<text x="{:.0}" y="{y}" dy="4">{median:.2}</text>"#,
                x + length.max(0.0) + 5.0
            ));
        }
    }
    fs::write(file, svg.join("\n") + "\n</svg>\n").expect("a picture");
}
