//! What one row says, and whether it can be about the call that it names.

use super::{
    EVERY_ROW, Meaning, Reading,
    blocked::ONLY_HAPPENED,
    calls::{Calls, TOO_EARLY},
    columns::Columns,
    template::{self, Filled, is_placeholder},
};
use crate::{
    CaseFile, Condition,
    files::sheet::{Row, is_named, undecoded},
    text::{
        flag::Flag,
        provider_ids::{can_be_id, is_formatted_number, is_id, names_an_id},
    },
};

const HAS_RUN_AGAIN: &str =
    "the operation has run again, and the row may be about an earlier call; settle it by hand";
const CUT: &str =
    "the file has no line end after this cell, which may be cut short; check the cell, and add a line end";

/// What a row says about a call.
pub(super) struct Said<'a> {
    pub(super) row: &'a Row,
    /// An export also has the rows of other calls with the same reference.
    pub(super) is_by_reference: bool,
    /// The result, if the call happened. The error says why the row cannot be used.
    pub(super) says: Result<Option<Filled>, String>,
}

impl<'a> Said<'a> {
    pub(super) fn refused(row: &'a Row, why: &str) -> Self {
        Self { row, is_by_reference: false, says: Err(why.to_owned()) }
    }

    pub(super) fn result(&self) -> Option<&Filled> {
        self.says.as_ref().ok()?.as_ref()
    }

    pub(super) fn ids(&self) -> &[String] {
        self.result().map_or(&[], |it| &it.ids)
    }
}

/// The meaning of a status in our own list.
fn own_meaning(status: &str) -> Option<Meaning> {
    match &*status.replace(['_', '-'], " ") {
        "happened" => Some(Meaning::Happened(String::new())),
        "not done" | "did not happen" => Some(Meaning::NotDone),
        _ => None,
    }
}

impl Columns<'_> {
    pub(super) fn status_of(&self, row: &Row) -> String {
        self.status.map_or(EVERY_ROW, |at| row.cell(at)).to_lowercase().replace(char::is_control, " ")
    }

    pub(super) fn meaning(&self, row: &Row, reading: &Reading) -> Meaning {
        let status = self.status_of(row);
        let given = reading.meanings.iter().find(|(word, _)| word.trim().to_lowercase() == status);
        let meaning = given.map(|(_, meaning)| meaning.clone()).or_else(|| own_meaning(&status));
        meaning.unwrap_or(Meaning::Unknown)
    }

    /// Whether the row has as many cells as the header. Otherwise a separator may have moved them.
    pub(super) fn is_whole(&self, row: &Row) -> bool {
        row.cells.len() == self.header.cells.len()
    }

    /// Whether the filter shows that the row is about another call than those that it keeps.
    pub(super) fn is_of_another_kind(&self, row: &Row) -> bool {
        self.filter.as_ref().is_some_and(|(at, _)| Some(*at) != self.status && !row.cell(*at).is_empty())
    }

    pub(super) fn read<'a>(&self, row: &'a Row, reading: &Reading, is_by_reference: bool) -> Said<'a> {
        let (status, meaning) = (self.status_of(row), self.meaning(row, reading));
        let fill = |result: &str| {
            let default = self.default_result();
            let result = if result.is_empty() { &default } else { result };
            let mut filled = template::fill(result, self.header, row, self.rows, self.audience)?;
            if own_meaning(&status).is_some() {
                filled.distrust_names();
            }
            if template::columns(result, self.header).into_iter().any(|at| self.may_be_cut(row, at)) {
                return Err(CUT.to_owned());
            }
            if filled.result.contains(char::REPLACEMENT_CHARACTER) {
                return Err(format!("the result {}", undecoded(self.audience)));
            }
            Ok(Some(filled))
        };
        let says = match meaning {
            _ if status.is_empty() => Err("the status is empty; fill it in to decide the call".to_owned()),
            Meaning::Happened(result) => fill(&result),
            Meaning::NotDone if self.has_result(row, &status, reading) => {
                Err("it has a result, but is not marked as happened; correct its status, or empty the cell"
                    .to_owned())
            }
            Meaning::NotDone => Ok(None),
            Meaning::Unknown if self.status.is_none() => Err(Flag::EveryRow.after(NO_STATUS, self.audience)),
            Meaning::Unknown | Meaning::Ignored => Err(format!("say what the status {status:?} means")),
        };
        Said { row, is_by_reference, says }
    }

    /// Whether the file may have been cut inside this cell, which is then shorter than the others of its column.
    fn may_be_cut(&self, row: &Row, column: usize) -> bool {
        let Some((last, others)) = self.rows.split_last().filter(|_| self.ends_in_cell) else { return false };
        let mut others = others.iter().map(|other| other.cell(column)).filter(|cell| can_be_id(cell));
        (row.number, column + 1) == (last.number, last.cells.len())
            && !row.cell(column).is_empty()
            && others.all(|other| other.len() > row.cell(column).len())
    }

    /// A provider gives an id also to what has failed, so only a list that a person has filled in contradicts itself.
    fn has_result(&self, row: &Row, status: &str, reading: &Reading) -> bool {
        let has_id = |(_, meaning): &(String, Meaning)| {
            matches!(meaning, Meaning::Happened(result)
                if template::fill(result, self.header, row, self.rows, self.audience).is_ok_and(|it| it.has_id()))
        };
        if own_meaning(status).is_some() && reading.meanings.iter().any(has_id) {
            return true;
        }
        let Some(at) = self.result.filter(|at| !is_placeholder(row.cell(*at))) else { return false };
        let (cell, is_ours) = (row.cell(at), own_meaning(status).is_some());
        match (is_ours, is_named(self.header.cell(at), "result")) {
            (true, true) => !cell.is_empty(),
            (true, false) if names_an_id(self.header.cell(at)) => can_be_id(cell),
            (true, false) | (false, true) => is_id(cell),
            (false, false) => false,
        }
    }

    /// Says why the row may be about an earlier call of this operation.
    pub(super) fn outdated(&self, said: &Said<'_>, case: &CaseFile) -> Option<&'static str> {
        if said.says == Ok(None) && case.condition() != Condition::InDoubt {
            return Some(ONLY_HAPPENED);
        }
        if self.version.is_some_and(|at| said.row.cell(at) == TOO_EARLY) {
            return Some(
                "its call could still be under way when this list was made; download a new one, and look again",
            );
        }
        match self.version.map(|at| case.version() == said.row.cell(at)) {
            Some(false) => Some("the operation has changed since this list was made; download a new one"),
            None if said.says == Ok(None) && case.record.token > 1 => Some(HAS_RUN_AGAIN),
            Some(true) | None => None,
        }
    }
}

const NO_STATUS: &str = "no column has a status; choose one, or say what every row (*) means";

/// Says why a key that matches nothing may have been that of a call.
pub(super) fn damage(key: &str, calls: &Calls<'_>) -> Option<String> {
    let is_number = is_formatted_number(key) && key.contains(['e', 'E']) || calls.has_with_zeros(key);
    is_number
        .then(|| "a spreadsheet has turned the key into a number; use the file as it was exported".to_owned())
}
