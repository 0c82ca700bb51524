//! Finds the columns of a file that say which call a row is about, and how it ended.

use std::cmp::Reverse;

use super::{
    Reading,
    calls::{Calls, STATUS, VERSION},
};
use crate::{
    Refused,
    files::sheet::{Row, Sheet, Widths, column, undecoded},
    text::escape::label,
    text::flag::Audience,
    text::format::clipped,
};

const KEYS: [&str; 4] = ["provider key", "idempotency key", "key", "operation"];
const STATUSES: [&str; 3] = ["status", "outcome", "state"];
const RESULTS: [&str; 2] = ["result", "id"];

pub(super) struct Columns<'a> {
    pub(super) header: &'a Row,
    /// The rows below the header.
    pub(super) rows: &'a [Row],
    pub(super) widths: Widths,
    /// Whether neither a line end nor a quote ends the file.
    pub(super) ends_in_cell: bool,
    pub(super) filter: Option<(usize, String)>,
    pub(super) key: Option<usize>,
    pub(super) status: Option<usize>,
    pub(super) result: Option<usize>,
    pub(super) version: Option<usize>,
    pub(super) audience: Audience,
}

/// Returns the header, and the rows below it.
pub(super) fn table<'a>(sheet: &'a Sheet, reading: &Reading) -> Result<(&'a Row, &'a [Row]), Refused> {
    sheet.table(&reading.names())
}

impl Reading {
    /// Returns the names that the header may have.
    pub fn names(&self) -> Vec<&str> {
        let given = [&self.key, &self.status].into_iter().flatten().map(String::as_str);
        given.chain(KEYS).chain(STATUSES).chain(RESULTS).chain(["reference"]).collect()
    }
}

impl<'a> Columns<'a> {
    pub(super) fn find(
        sheet: &'a Sheet,
        reading: &Reading,
        calls: &Calls<'_>,
        audience: Audience,
    ) -> Result<Self, Refused> {
        let (header, rows) = table(sheet, reading)?;
        let mut above = sheet.rows.iter().take_while(|row| row.number <= header.number);
        if let Some(row) = above.find(|row| row.cells.iter().any(|cell| calls.is_id(cell))) {
            return Err(Refused::Decision(format!(
                "row {} has a key, and no header was found above it: add one, such as `key,status,result`",
                row.number
            )));
        }
        let given = |name: &str| column(header, name).map_err(|why| sheet.refusal(why, audience));
        let first_of = |names: &[&str]| names.iter().find_map(|name| column(header, name).ok());
        let places = 0..header.cells.len();
        let key = match &reading.key {
            Some(name) => Some(given(name)?),
            // With provider keys in the file, a row with the same reference may be about another call.
            None => most(header, rows, |cell| calls.is_id(cell))
                .or_else(|| first_of(&KEYS))
                .or_else(|| first_of(&["reference"])),
        };
        let status = match reading.status.as_deref() {
            Some("") => None,
            Some(name) => Some(given(name)?),
            None => first_of(&[STATUS, "status"]).or_else(|| {
                only(places.clone().filter(|at| header.cell(*at).to_lowercase().contains("status")))
                    .or(first_of(&STATUSES))
            }),
        };
        let rest =
            only(places.filter(|at| ![key, status].contains(&Some(*at)) && !header.cell(*at).is_empty()));
        let result = first_of(&RESULTS).filter(|at| ![key, status].contains(&Some(*at))).or(rest);
        let filter = reading
            .filter
            .as_ref()
            .map(|(name, value)| given(name).map(|at| (at, value.trim().to_lowercase())));
        let columns = Self {
            header,
            rows,
            widths: Widths::of(sheet, header, rows),
            ends_in_cell: !sheet.text.ends_with(['\n', '"']),
            filter: filter.transpose()?,
            key,
            status,
            result,
            version: first_of(&[VERSION]),
            audience,
        };
        columns.check_decoded()?;
        match &reading.filter {
            Some((name, value)) if !rows.iter().any(|row| columns.is_kept(row)) => Err(sheet.refusal(
                format!("no row has {value:?} in the column {name:?}; give the whole text of a cell"),
                audience,
            )),
            Some(_) | None => Ok(columns),
        }
    }

    /// A row that cannot be compared may be the one that contradicts another, so no row of the file decides.
    fn check_decoded(&self) -> Result<(), Refused> {
        let compared = [
            ("key", self.key),
            ("status", self.status),
            ("filter's cell", self.filter.as_ref().map(|it| it.0)),
        ];
        for row in self.rows {
            let is_undecoded = |at: usize| row.cell(at).contains(char::REPLACEMENT_CHARACTER);
            if let Some((name, _)) = compared.iter().find(|(_, at)| at.is_some_and(is_undecoded)) {
                return Err(Refused::Decision(format!(
                    "row {}: the {name} {}",
                    row.number,
                    undecoded(self.audience)
                )));
            }
        }
        Ok(())
    }

    pub(super) fn is_kept(&self, row: &Row) -> bool {
        self.filter.as_ref().is_none_or(|(at, value)| row.cell(*at).to_lowercase() == *value)
    }

    /// Whether it is known which kind of call the kept rows are about. A payment has the reference of its refund.
    pub(super) fn has_known_kind(&self, reading: &Reading, is_effect_named: bool) -> bool {
        // Only our own list has a version.
        self.version.is_some() || is_effect_named && self.keeps_one_kind(reading)
    }

    pub(super) fn keeps_one_kind(&self, reading: &Reading) -> bool {
        reading.is_of_one_kind || self.filter.as_ref().is_some_and(|(at, _)| Some(*at) != self.status)
    }

    /// The result that is used unless a person gives one.
    pub(super) fn default_result(&self) -> String {
        self.result.map_or_default(|at| format!("<{}>", self.header.cell(at)))
    }

    /// Says why no row can be matched.
    pub(super) fn without_key(&self, calls: &Calls<'_>) -> String {
        match most(self.header, self.rows, |cell| !calls.named_by(cell).is_empty()) {
            Some(at) => format!(
                "No row is matched, but the column {:?} has keys or references of calls in doubt. Choose it as the key \
                 column if each of them names only one call at the provider",
                self.header.cell(at)
            ),
            None => format!(
                "No cell has the provider key or the reference of a call{} in doubt. A reference has to fill its \
                 cell, in the same spelling{}",
                calls.chosen_effect().map_or_default(|it| format!(" of {}", label(it))),
                self.first_key().unwrap_or_default()
            ),
        }
    }

    /// Shows what a spreadsheet may have made of the keys, in a sentence after a full stop.
    fn first_key(&self) -> Option<String> {
        let at = self.key?;
        let cell = self.rows.iter().map(|row| row.cell(at)).find(|cell| !cell.is_empty())?;
        let name = self.header.cell(at);
        Some(format!(". The column {name:?} was compared, and its first cell is {:?}", clipped(cell, 100)))
    }
}

fn only(mut places: impl Iterator<Item = usize>) -> Option<usize> {
    places.next().filter(|_| places.next().is_none())
}

/// The first column with the most cells that fit.
fn most(header: &Row, rows: &[Row], fits: impl Fn(&str) -> bool) -> Option<usize> {
    let counts = (0..header.cells.len()).map(|at| (at, rows.iter().filter(|row| fits(row.cell(at))).count()));
    counts.filter(|(_, count)| *count > 0).min_by_key(|(_, count)| Reverse(*count)).map(|(at, _)| at)
}
