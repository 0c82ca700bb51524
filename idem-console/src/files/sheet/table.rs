//! Reads the rows below a header as a stream, and refuses those whose cells may have moved.

use std::{
    collections::{BTreeMap, VecDeque},
    io::Read,
};

use idem_core::BoxError;

use super::{Encoding, HEAD, Row, Rows, Widths, encoding_doubt, split_at_header, widths::usual};
use crate::{
    Refused,
    text::{flag::Audience, sanitize::visible},
};

/// A header, and the rows below it.
#[expect(missing_debug_implementations, reason = "cells must not reach a log")]
pub struct Table<R> {
    rows: Rows<R>,
    /// The row with the names of the columns.
    pub header: Row,
    /// The rows that were read to find the header, and then one row, so that the last one is known as such.
    ahead: VecDeque<Row>,
    /// The rows so far, by their number of cells.
    widths: BTreeMap<usize, Seen>,
}

struct Seen {
    rows: usize,
    first_row: usize,
}

impl<R: Read> Table<R> {
    /// Finds the header, which is the first full row with the most of these names.
    ///
    /// # Errors
    /// The file has no header, or cannot be read.
    pub fn open(source: R, encoding: Encoding, names: &[&str]) -> Result<Self, BoxError> {
        let mut rows = Rows::open(source, encoding, names)?;
        let head = rows.by_ref().take(HEAD).collect::<Result<Vec<_>, _>>()?;
        let (header, below) = split_at_header(&head, names)?;
        Ok(Self {
            rows,
            header: header.clone(),
            ahead: below.iter().cloned().collect(),
            widths: BTreeMap::new(),
        })
    }

    /// Returns the next row. A row that is wider than most others is refused only at the end of the file.
    ///
    /// # Errors
    /// The cells of a row may have moved, or the file cannot be read.
    pub fn next_row(&mut self) -> Result<Option<Row>, BoxError> {
        loop {
            while self.ahead.len() < 2
                && let Some(row) = self.rows.next()
            {
                self.ahead.push_back(row?);
            }
            let Some(row) = self.ahead.pop_front() else {
                return self.first_wide_row().map_or(Ok(None), |number| Err(self.ragged(number).into()));
            };
            self.widths.entry(row.cells.len()).or_insert(Seen { rows: 0, first_row: row.number }).rows += 1;
            let is_cut = self.ahead.is_empty() && !self.rows.text().ends_line();
            if !self.widths_so_far(is_cut.then_some(row.number)).fits(&row) {
                return Err(self.ragged(row.number).into());
            }
            if !self.repeats_header(&row) {
                return Ok(Some(row));
            }
        }
    }

    /// Refuses the row of this number for its number of cells.
    pub fn ragged(&self, number: usize) -> Refused {
        Refused::Decision(format!("row {number}: {}", self.widths_so_far(None).ragged()))
    }

    /// Returns the end of a sentence about a word that was not found, if the encoding may be the cause.
    pub fn encoding_doubt(&self) -> String {
        encoding_doubt(self.rows.text().has_undecoded, Audience::Command)
    }

    /// A stream knows the usual number of cells only at its end, so until then no row is too wide. `unended_row` is
    /// the last row, if its line has no end, as after a download that has broken off.
    fn widths_so_far(&self, unended_row: Option<usize>) -> Widths {
        Widths { header: self.header.cells.len(), usual: usize::MAX, cut: unended_row }
    }

    fn first_wide_row(&self) -> Option<usize> {
        let usual = usual(self.widths.iter().map(|(width, seen)| (*width, seen.rows)));
        let widest = usual.max(self.header.cells.len());
        self.widths.range(widest + 1..).map(|(_, seen)| seen.first_row).min()
    }

    /// Files that were joined repeat their header, which may then begin with a byte order mark.
    fn repeats_header(&self, row: &Row) -> bool {
        row.cells.iter().map(|cell| visible(cell)).eq(self.header.cells.iter().map(|cell| visible(cell)))
    }
}
