//! Builds the result of a call from the cells of its row.

use std::iter::successors;

use serde_json::Value;

use crate::text::flag::{Audience, Flag};
use crate::{
    decisions::result_text::boolean,
    files::sheet::{Row, column, is_named},
    text::provider_ids::{RANDOM, can_be_id, ids_in, is_formatted_number, is_id, names_an_id},
    text::sanitize::visible,
};

pub(super) const ROUNDED: &str = "a spreadsheet has rounded or reformatted the number; use the file as it was \
    exported. If a long number really ends in zeros, accept results of any shape";
/// A spreadsheet keeps so many digits of a number.
const KEPT: usize = 15;

/// The result of a call that happened.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Filled {
    /// The template with its cells, and its JSON once it is read.
    pub(super) result: String,
    /// The cells that should name the provider's object.
    pub(super) ids: Vec<String>,
    /// Whether the name of a column says so.
    pub(super) is_called_id: bool,
    /// A long number in it ends in zeros, which may have replaced its last digits.
    pub(super) may_be_rounded: bool,
    /// Whether the template names a column.
    pub(super) has_cells: bool,
    /// The cells that become text inside the result.
    pub(super) texts: Vec<Text>,
}

impl Filled {
    pub(super) fn has_id(&self) -> bool {
        self.ids.iter().any(|it| if self.is_called_id { can_be_id(it) } else { is_id(it) })
    }

    /// A person who fills in a column writes words too, whatever it is called.
    pub(super) fn distrust_names(&mut self) {
        self.is_called_id = false;
        self.texts.iter_mut().for_each(|it| it.has_ids = false);
    }
}

/// A cell that a template makes a text, or a part of one.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Text {
    pub(super) cell: String,
    pub(super) column: String,
    /// The field of the result in which it stands, if any.
    pub(super) field: String,
    /// Whether the template or a name puts it in the place of an id.
    pub(super) is_for_id: bool,
    /// Whether its column is a provider's column of ids.
    pub(super) has_ids: bool,
}

/// A cell that may be an id.
struct Candidate {
    cell: String,
    /// The field of the result in which it stands, if any.
    field: String,
    is_called_id: bool,
    /// It has a few digits, and no name says that it is an id.
    may_be_amount: bool,
}

/// Splits a template into the text before its first `<name>`, that name, and the rest.
fn next_name(template: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = template.split_once('<')?;
    let (name, after) = rest.split_once('>')?;
    Some((before, name, after))
}

/// The columns that a template names.
pub(super) fn columns(template: &str, header: &Row) -> Vec<usize> {
    let names = successors(next_name(template), |(_, _, after)| next_name(after));
    names.filter_map(|(_, name, _)| column(header, name).ok()).collect()
}

/// The name of the field whose value follows this text.
fn field_after(before: &str) -> &str {
    let name = before.trim_end_matches('"').trim_end().strip_suffix(':').unwrap_or_default();
    name.rsplit('"').nth(1).unwrap_or_default()
}

/// Replaces each `<name>` by the cell of that column. A cell cannot change the structure of a JSON template.
pub(super) fn fill(
    template: &str,
    header: &Row,
    row: &Row,
    rows: &[Row],
    audience: Audience,
) -> Result<Filled, String> {
    let template = template.trim();
    if template.is_empty() {
        return Err("no column is called result or id; give the result, such as <Charge ID>".to_owned());
    }
    let is_json = template.starts_with(['{', '[', '"']);
    let mut result = String::new();
    let mut rest = template;
    let (mut candidates, mut texts) = (Vec::new(), Vec::new());
    let mut may_be_rounded = false;
    while let Some((before, name, after)) = next_name(rest) {
        let at = column(header, name)?;
        let cell = row.cell(at);
        let is_called_id = names_an_id(header.cell(at));
        if is_damaged(cell) || is_called_id && is_formatted_number(cell) {
            return Err(Flag::AnyShape.after(ROUNDED, audience));
        }
        if is_placeholder(cell) {
            return Err(format!("{name:?} has no value, only a placeholder; fill the cell in"));
        }
        // A provider writes it for an id that it lacks, and the handler would read it as a decline.
        if visible(cell).trim() == "null" && !is_named(header.cell(at), "result") {
            return Err(format!(
                "{name:?} has no value, only null; fill the cell in. For a decline, give its status the result \
                 null, or write null in a column that is called result"
            ));
        }
        if cell.is_empty() && template != format!("<{name}>") {
            return Err(format!("{name:?} is empty; fill the cell in, or give its status another result"));
        }
        may_be_rounded |= looks_rounded(cell, at, rows);
        result.push_str(before);
        let is_in_string = result.replace("\\\\", "").replace("\\\"", "").matches('"').count() % 2 == 1;

        let field = field_after(before);
        let is_whole = template.trim_matches('"') == format!("<{name}>");
        let is_named_id = is_whole || is_called_id || names_an_id(field);
        let may_be_amount = !is_named_id && cell.len() < RANDOM && cell.parse::<i64>().is_ok();
        let candidate = |cell| Candidate { cell, field: field.to_owned(), is_called_id, may_be_amount };
        let is_text = if is_json { is_in_string } else { !is_whole };
        if is_text {
            texts.push(Text {
                cell: cell.to_owned(),
                column: name.to_owned(),
                field: field.to_owned(),
                is_for_id: is_named_id || is_named(header.cell(at), "result"),
                has_ids: is_called_id,
            });
        }
        match cell {
            "" => {}
            _ if cell.starts_with(['{', '[', '"']) => {
                let ids: Vec<_> = serde_json::from_str(cell).iter().flat_map(ids_in).collect();
                candidates
                    .extend(ids.into_iter().map(|id| Candidate { is_called_id: false, ..candidate(id) }));
            }
            _ if may_be_amount && is_json && !is_in_string => {}
            // Inside a larger result, a short cell is a code, such as that of a decline.
            _ if is_called_id || is_whole || is_id(cell) && cell.len() > 3 => {
                candidates.push(candidate(cell.to_owned()));
            }
            _ => {}
        }

        if !is_json {
            result.push_str(cell);
        } else if is_in_string {
            let quoted = Value::from(cell).to_string();
            result.push_str(&quoted[1..quoted.len() - 1]);
        } else if matches!(serde_json::from_str(cell), Ok(Value::Number(_))) {
            result.push_str(cell);
        } else if let Some(flag) = boolean(cell) {
            result.push_str(&flag.to_string());
        } else {
            return Err(format!("{name:?} is no JSON number; for text, write \"<{name}>\" in the result"));
        }
        rest = after;
    }
    result.push_str(rest);
    // The field `id` names the object, so the others may have any text.
    if texts.iter().any(|it| it.field == "id") {
        texts.retain(|it| it.field == "id");
    }
    let ids = own_ids(candidates);
    let is_called_id = ids.iter().any(|it| it.is_called_id);
    let ids = ids.into_iter().map(|it| it.cell).collect();
    Ok(Filled { result, ids, is_called_id, may_be_rounded, has_cells: rest != template, texts })
}

/// Leaves out the cells that would make the id of another call look like a new one.
fn own_ids(mut candidates: Vec<Candidate>) -> Vec<Candidate> {
    if candidates.iter().any(|it| !it.may_be_amount) {
        candidates.retain(|it| !it.may_be_amount);
    }
    // The operator has said which one names the object. The others name a customer, a date or the like.
    if candidates.first().is_some_and(|it| it.field == "id") {
        candidates.truncate(1);
    }
    candidates
}

/// What a spreadsheet writes in any language, such as `#N/A`, and what people write for nothing.
pub(super) fn is_placeholder(cell: &str) -> bool {
    let is_error =
        cell.strip_prefix('#').is_some_and(|rest| !rest.starts_with(|it: char| it.is_ascii_digit()));
    is_error || ["-", "N/A", "n/a", "NULL"].contains(&cell)
}

/// Such as `1.23457E+11`, which was a long id before a spreadsheet saved it.
fn is_damaged(cell: &str) -> bool {
    cell.starts_with("##") || is_formatted_number(cell) && cell.contains(['e', 'E'])
}

/// Zeros at the end of a long number are surely real only if another one in its column has kept its last digits.
fn looks_rounded(cell: &str, column: usize, rows: &[Row]) -> bool {
    let ends_in_zeros = |cell: &str| {
        let tail =
            cell.get(KEPT..).filter(|tail| !tail.is_empty() && cell.bytes().all(|it| it.is_ascii_digit()));
        tail.map(|tail| tail.bytes().all(|it| it == b'0'))
    };
    ends_in_zeros(cell) == Some(true)
        && !rows.iter().any(|row| ends_in_zeros(row.cell(column)) == Some(false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_stays_one_value() {
        let row = |cells: &[&str]| Row { number: 1, cells: cells.iter().map(ToString::to_string).collect() };
        let header = row(&["Charge ID", "Cents", "Note", "Long", "None"]);
        let cells = row(&["ch_1", "250", "a\",\"b\":\"<Cents>", "1,23457E+11", ""]);
        for (template, expected) in [
            ("<charge_id>", Ok("ch_1")),
            ("Declined", Ok("Declined")),
            (r#"{"Paid":{"id":"<Charge ID>","cents":<Cents>}}"#, Ok(r#"{"Paid":{"id":"ch_1","cents":250}}"#)),
            (r#"{"a\"":"<Note>"}"#, Ok(r#"{"a\"":"a\",\"b\":\"<Cents>"}"#)),
            (r#"{"a":<Note>}"#, Err("no JSON number")),
            (r#"{"a":"<None>"}"#, Err("is empty")),
            ("<Long>", Err("has rounded")),
            ("<id>", Err("no column \"id\"")),
        ] {
            match (fill(template, &header, &cells, &[], Audience::Command).map(|it| it.result), expected) {
                (Err(error), Err(cause)) => assert!(error.contains(cause), "{template}: {error}"),
                (filled, expected) => {
                    assert_eq!(filled.as_deref().ok(), expected.ok(), "{template}: {filled:?}");
                }
            }
        }
    }
}
