//! Prints rows in columns.

use std::io::Write as _;

use idem_console::__command::escape_directions;
use tabwriter::TabWriter;

/// Each column is as wide as its longest cell.
#[expect(clippy::expect_used, reason = "text is written into memory")]
pub(crate) fn table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let rows = rows.into_iter().map(|row| row.map(|cell| escape_directions(&line(&cell))).join("\t"));
    let mut table = TabWriter::new(Vec::new()).minwidth(0).padding(2);
    for row in [head.join("\t")].into_iter().chain(rows) {
        writeln!(table, "{row}").expect("written");
    }
    String::from_utf8_lossy(&table.into_inner().expect("written"))
        .lines()
        .flat_map(|row| [row.trim_end(), "\n"])
        .collect()
}

/// A line break in recorded text could pass for a suggested command.
pub(crate) fn line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Prints each text in a line of its own, followed by `end`.
pub(crate) fn one_per_line(texts: &[String], end: &str) -> String {
    texts.iter().map(|text| line(text) + end + "\n").collect()
}
