//! Generates the first table of twice.md from the results of the test, and checks that the page is current.

use std::{collections::BTreeSet, fs, path::Path};

use expect_test::expect_file;

use crate::{
    case::{Point, points},
    shop::Kind,
};

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference");
const HEAD: &str = "| the process dies | repeatable | keyed | at most once |\n|---|---|---|---|\n";

/// The result at each point, by the kind of the effect.
pub(crate) type Outcomes = [Vec<(Point, &'static str)>; 3];

/// Compares the table on the page with the results, or writes it if `UPDATE_EXPECT` is set.
pub(crate) fn check_table(outcomes: &Outcomes) {
    let path = Path::new(DOCS).join("twice.md");
    let page = fs::read_to_string(&path).unwrap();
    let (before, rest) = page.split_once(HEAD).expect("twice.md has the table's head");
    let end = rest.find("\n\n").map_or(rest.len(), |end| end + 1);
    expect_file![path].assert_eq(&[before, HEAD, &table(outcomes), &rest[end..]].concat());
}

/// One row for each group of neighbouring points with the same result.
fn table(outcomes: &Outcomes) -> String {
    let mut rows: Vec<(Vec<Point>, [&str; 3])> = Vec::new();
    for point in points(Kind::Keyed) {
        // A repeatable effect has no mark.
        let cells = outcomes
            .each_ref()
            .map(|outcomes| outcomes.iter().find(|(seen, _)| *seen == point).map_or("", |(_, what)| what));
        match rows.last_mut() {
            Some((run, last)) if cells.iter().zip(&*last).all(|(a, b)| a == b || a.is_empty()) => {
                run.push(point);
            }
            _ => rows.push((vec![point], cells)),
        }
    }
    let row = |(run, cells): &(Vec<Point>, [&str; 3])| {
        let place = match run.as_slice() {
            [first, .., last] => format!("{first}, or later up to the point {last}"),
            [only] => only.to_string(),
            [] => unreachable!("a row begins with a point"),
        };
        format!("| {place} | {} |\n", cells.map(|cell| if cell.is_empty() { "–" } else { cell }).join(" | "))
    };
    rows.iter().map(row).collect()
}

/// Checks that every test that METHODS.md names for the page, given as its name and "in" its file, exists there.
#[test]
fn every_test_that_the_page_names_is_there() {
    let methods = include_str!("../../verification/METHODS.md");
    let (_, rest) = methods.split_once("## The tests behind \"When code can run twice\"\n").unwrap();
    let (section, _) = rest.split_once("\n## ").unwrap();
    let pieces: Vec<&str> = section.split('`').collect();
    let links: BTreeSet<(&str, &str)> = pieces
        .windows(3)
        .filter(|it| it[1] == " in " && it[2].contains('/'))
        .map(|it| (it[0], it[2]))
        .collect();
    assert!(links.len() > 10, "{links:?}");
    for (name, path) in links {
        let text = fs::read_to_string(Path::new(DOCS).join("../..").join(path))
            .unwrap_or_else(|error| panic!("{path}: {error}"));
        assert!(text.contains(&format!("fn {name}(")), "{path} has no {name}");
    }
}
