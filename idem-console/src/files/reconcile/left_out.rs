//! Tells a call whose rows are left out from a call that has no row.

use std::collections::HashMap;

use super::{Meaning, Reading, calls::Calls, columns::Columns, others::Others, template};
use crate::{CaseFile, files::sheet::Row};

/// The rows with the key or the reference of each call, by the place of its operation and the name of its effect.
/// Each row has its ids if it is left out, since these may show that it is about another call.
pub(super) struct LeftOut(HashMap<(usize, String), Vec<Vec<String>>>);

impl LeftOut {
    /// Also asks `others` for the owners of those ids.
    pub(super) fn of(
        columns: &Columns<'_>,
        key: usize,
        reading: &Reading,
        cases: &[CaseFile],
        others: &mut Others,
    ) -> Self {
        let calls = Calls::of(cases);
        let mut rows = HashMap::<_, Vec<_>>::new();
        for row in columns.rows {
            for call in calls.named_by(row.cell(key)) {
                // A provider key names one call only.
                let may_be_of_other_call = !columns.is_kept(row) && !calls.is_id(row.cell(key));
                let ids = if may_be_of_other_call { ids_of(row, columns, reading) } else { Vec::new() };
                others.ask_for(None, &ids);
                rows.entry((call.case, call.effect.to_owned())).or_default().push(ids);
            }
        }
        Self(rows)
    }

    /// Whether the call has a row whose id is not the stored result of another call.
    pub(super) fn has_row(&self, at: usize, case: &CaseFile, effect: &str, others: &Others) -> bool {
        let mut rows = self.0.get(&(at, effect.to_owned())).into_iter().flatten();
        rows.any(|ids| others.owner(ids, &case.record, effect).is_none())
    }
}

/// Reads a row as the calls that happened are read, whatever its own status.
pub(super) fn ids_of(row: &Row, columns: &Columns<'_>, reading: &Reading) -> Vec<String> {
    let default = columns.default_result();
    let given = reading.meanings.iter().filter_map(|(_, meaning)| match meaning {
        Meaning::Happened(result) => Some(result),
        Meaning::NotDone | Meaning::Ignored | Meaning::Unknown => None,
    });
    let mut results = given
        .chain([&default])
        .filter_map(|it| template::fill(it, columns.header, row, columns.rows, columns.audience).ok());
    results.find(template::Filled::has_id).map_or_default(|it| it.ids)
}
