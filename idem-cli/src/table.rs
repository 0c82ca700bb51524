//! Prints rows in columns.

use idem_console::__command::escape_directions;

/// Each column is as wide as its longest cell.
pub(crate) fn table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    // A line break would look like another row.
    let rows =
        rows.into_iter().map(|row| row.map(|cell| escape_directions(&cell.replace(char::is_control, " "))));
    let rows: Vec<_> = [head.map(ToOwned::to_owned)].into_iter().chain(rows).collect();
    let width = |column: usize| {
        rows.iter().filter_map(|row| Some(row.get(column)?.chars().count())).max().unwrap_or(0)
    };
    let widths: Vec<_> = (0..N).map(width).collect();
    let line = |row: &[String; N]| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        format!("{}\n", cells.collect::<Vec<_>>().join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

/// A line break in recorded text could pass for a suggested command.
pub(crate) fn line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Prints each text in a line of its own, followed by `end`.
pub(crate) fn one_per_line(texts: &[String], end: &str) -> String {
    texts.iter().map(|text| line(text) + end + "\n").collect()
}
