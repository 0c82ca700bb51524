//! Warns if a person's choices do not fit the file.

use super::{Meaning, Reading, columns::Columns};
use crate::files::sheet::is_named;

/// Returns a warning for each named status that no row has, since a script cannot know the statuses of its next
/// file. If no row has any of them, or the file has no statuses, the wrong column is read, which is an error.
pub(super) fn absent_statuses(columns: &Columns<'_>, reading: &Reading) -> Result<Vec<String>, String> {
    let place = match columns.status {
        Some(at) => format!("its column is {:?}", columns.header.cell(at)),
        None => "no column is read as the status".to_owned(),
    };
    let named = reading.meanings.iter().map(|(status, _)| status);
    let absent = named.filter(|status| columns.rows.iter().all(|row| columns.status_of(row) != **status));
    let warnings: Vec<_> =
        absent.map(|status| format!("no row has the status {status:?}: {place}")).collect();
    let is_misread = columns.status.is_none() || warnings.len() == reading.meanings.len();
    match warnings.first() {
        Some(first) if is_misread => Err(first.clone()),
        Some(_) | None => Ok(warnings),
    }
}

/// Returns a warning for each result that is the name of a column, and so the same text for every row.
pub(super) fn results_without_brackets(columns: &Columns<'_>, reading: &Reading) -> Vec<String> {
    let warning = |(_, meaning): &(String, Meaning)| {
        let Meaning::Happened(result) = meaning else { return None };
        let is_column = !result.contains('<') && columns.header.cells.iter().any(|it| is_named(it, result));
        (is_column && !result.is_empty()).then(|| {
            format!("the result {result:?} is this very text; for the cell of that column, write <{result}>")
        })
    };
    reading.meanings.iter().filter_map(warning).collect()
}
