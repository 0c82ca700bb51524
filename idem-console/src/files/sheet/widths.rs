//! Tells whether the cells of a row stand under the names of the header.

use std::{cmp::Reverse, collections::HashMap};

use super::{Row, Sheet};

pub(crate) struct Widths {
    pub(super) header: usize,
    /// The number of cells that most rows have.
    pub(super) usual: usize,
    /// The number of the last row, if its line has no end.
    pub(super) cut: Option<usize>,
}

impl Widths {
    pub(crate) fn of(sheet: &Sheet, header: &Row, rows: &[Row]) -> Self {
        let mut widths: HashMap<usize, usize> = HashMap::new();
        for row in rows {
            *widths.entry(row.cells.len()).or_default() += 1;
        }
        Self {
            header: header.cells.len(),
            usual: usual(widths),
            cut: rows.last().map(|row| row.number).filter(|_| !sheet.text.ends_with('\n')),
        }
    }

    /// Whether no cell can have moved. Some exports end each row with a separator, and others drop empty cells.
    pub(crate) fn fits(&self, row: &Row) -> bool {
        // A download that has broken off ends in a short row.
        let is_cut = self.cut == Some(row.number) && row.cells.len() < self.header;
        !is_cut
            && row.cells.len() <= self.header.max(self.usual)
            && row.cells.iter().skip(self.header).all(String::is_empty)
    }

    pub(crate) fn ragged(&self) -> String {
        format!(
            "it does not have the {} cells of the header; repair the row, or export the file again",
            self.header
        )
    }
}

/// Takes the number of rows with each width, and returns the width that most rows have.
pub(super) fn usual(widths: impl IntoIterator<Item = (usize, usize)>) -> usize {
    widths.into_iter().max_by_key(|(width, rows)| (*rows, Reverse(*width))).map_or(0, |(width, _)| width)
}
