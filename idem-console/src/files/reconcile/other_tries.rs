//! Keeps a row that a person has left out from hiding another try of its call.
//!
//! One key has a `Failed` and a `Paid` row. If the second is left out, the first would book a paid call as declined,
//! or let it be made again.

use super::{
    Meaning, Reading, Remarks, Rows,
    calls::{Call, Calls},
    columns::Columns,
    left_out::ids_of,
    rows::Said,
};
use crate::{
    files::sheet::Row,
    text::provider_ids::{can_be_id, names_an_id},
};

const DENIED: &str = "the filter leaves it out, but it says that a call happened which another row denies; filter by \
    the kind of call, or settle it by hand";
const HELD: &str = "but it may be another try of a call whose result has no id, and that try may have paid. If the rows \
    have one id, give that status the meaning of being left out, instead of a filter. Otherwise look the call up, and \
    settle it by hand";
const DECIDED: &str = "and another row decides its call. If that other row is a decline, make sure that the status which \
    is left out does not mean a payment";
const PAID: &str = "but says that the call was paid, and the row that would decide the call may be a decline. If that \
    row means a payment too, give both statuses the payment's result. Otherwise look the call up, and settle it by hand";

/// Providers' words for a payment. They only ever keep a call in doubt.
const PAID_STATUSES: [&str; 12] = [
    "approved",
    "authorised",
    "authorized",
    "captured",
    "charged",
    "complete",
    "completed",
    "paid",
    "settled",
    "succeeded",
    "success",
    "successful",
];

/// Holds up each call whose decision such a row may contradict. Returns the other rows with their warnings, which
/// matter only if their call is decided.
pub(super) fn weigh<'a>(
    left_out: Vec<(Call<'a>, &'a Row)>,
    said: &mut Rows<'a>,
    (calls, key): (&Calls<'_>, usize),
    columns: &Columns<'_>,
    reading: &Reading,
) -> Vec<LeftOutRow<'a>> {
    let mut overruled = Vec::new();
    for (call, row) in left_out {
        let Some(rows) = said.get_mut(&call) else { continue };
        let is_of_another_kind = columns.is_of_another_kind(row) && !columns.is_kept(row);
        let is_denied = rows.iter().any(|it| it.says == Ok(None));
        if is_denied && !is_of_another_kind && matches!(columns.meaning(row, reading), Meaning::Happened(_)) {
            rows.push(Said::refused(row, DENIED));
            continue;
        }
        let is_paid = |row: &Row| PAID_STATUSES.contains(&columns.status_of(row).as_str());
        if !is_of_another_kind && is_paid(row) && rows.iter().any(|it| it.says.is_ok() && !is_paid(it.row)) {
            rows.push(Said::refused(row, &remark(row, columns, PAID)));
            continue;
        }
        if is_denied {
            overruled.push(LeftOutRow { call, row, is_made_again: true });
            continue;
        }
        let ids = |row: &Row| ids_in_row(row, key, columns, reading);
        let is_another_try =
            |kept: &Said<'_>| !columns.is_kept(row) || ids(row).iter().any(|id| !ids(kept.row).contains(id));
        let is_decline =
            |it: &&Said<'_>| it.result().is_some_and(|it| it.ids.is_empty() && it.result != "true");
        if !is_of_another_kind && rows.iter().filter(is_decline).any(is_another_try) {
            rows.push(Said::refused(row, &remark(row, columns, HELD)));
        } else if !is_of_another_kind || calls.is_id(row.cell(key)) {
            overruled.push(LeftOutRow { call, row, is_made_again: false });
        }
    }
    overruled
}

/// A row that is left out, although another row decides its call.
pub(super) struct LeftOutRow<'a> {
    pub(super) call: Call<'a>,
    row: &'a Row,
    is_made_again: bool,
}

impl LeftOutRow<'_> {
    /// A wrong "not done" moves money twice, so such a row is shown whole.
    pub(super) fn warn(
        &self,
        columns: &Columns<'_>,
        reading: &Reading,
        whole: &mut Vec<String>,
        remarks: &mut Remarks,
    ) {
        if self.is_made_again {
            let shown = columns.line(self.row, reading);
            whole.push(format!("row {} is left out, and its call is made again: {shown}", self.row.number));
        } else {
            remarks.add(remark(self.row, columns, DECIDED), self.row);
        }
    }
}

fn remark(row: &Row, columns: &Columns<'_>, consequence: &str) -> String {
    format!("its status {:?} is left out, {consequence}", columns.status_of(row))
}

/// A pass for declines names no column of ids, so each column that is called an id or a reference counts then.
fn ids_in_row(row: &Row, key: usize, columns: &Columns<'_>, reading: &Reading) -> Vec<String> {
    let named = ids_of(row, columns, reading);
    if !named.is_empty() {
        return named;
    }
    let is_called_id = |name: &str| names_an_id(name) || name.to_lowercase().ends_with("reference");
    let places =
        (0..columns.header.cells.len()).filter(|at| *at != key && is_called_id(columns.header.cell(*at)));
    places.map(|at| row.cell(at)).filter(|cell| can_be_id(cell)).map(ToOwned::to_owned).collect()
}
