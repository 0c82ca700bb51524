//! Sorts the rows of a file by the calls that they are about.

use super::{
    Meaning, Plan, Reading, Rows,
    calls::{Call, Calls},
    causes,
    columns::Columns,
    remarks::Remarks,
    rows::{Said, damage},
    template::Filled,
};
use crate::{Condition, files::sheet::Row};

const PAID_EARLIER: &str = "has a provider key that was replaced. The later call under the new key may have paid \
    too, so look that key up at the provider. If this row is a decline, do not confirm";
const KEYED_EARLIER: &str = "its provider key was replaced, and the calls under both keys may have paid; look both \
    up, and settle it by hand";
const ENDED_EARLIER: &str = "its provider key was replaced, so it says nothing about the later call, which may have \
    paid; settle it by hand";

/// The rows of a file, by what they are about.
#[derive(Default)]
pub(super) struct Sorted<'a> {
    pub(super) said: Rows<'a>,
    /// The rows of calls that are not in doubt.
    pub(super) unmatched: Vec<&'a Row>,
    /// The rows of calls in doubt that the filter or their status leaves out.
    pub(super) left_out: Vec<(Call<'a>, &'a Row)>,
}

impl Plan {
    pub(super) fn read<'a>(
        &mut self,
        key: usize,
        columns: &Columns<'a>,
        reading: &Reading,
        calls: &'a Calls<'_>,
        unusable: &mut Remarks,
    ) -> Sorted<'a> {
        let Sorted { said: mut rows, mut unmatched, mut left_out } = Sorted::default();
        for row in columns.rows {
            let refused = |why: &str| Said::refused(row, why);
            let matched = calls.named_by(row.cell(key));
            // A row whose cells have moved holds up each call that a cell names. A footer names none.
            if !columns.widths.fits(row) || matched.is_empty() && row.cells.len() < columns.header.cells.len()
            {
                let why = columns.widths.ragged();
                let named: Vec<_> = row.cells.iter().flat_map(|cell| calls.named_by(cell)).collect();
                unmatched.extend(named.is_empty().then_some(row));
                for call in named {
                    rows.entry(call).or_default().push(refused(&why));
                }
                continue;
            }
            let (is_kept, meaning) = (columns.is_kept(row), columns.meaning(row, reading));
            if is_kept && !matched.is_empty() {
                self.count(columns.status_of(row), &meaning);
            }
            match matched[..] {
                _ if !is_kept || meaning == Meaning::Ignored => {
                    self.left_out += 1;
                    left_out.extend(matched.iter().map(|call| (*call, row)));
                }
                [] => match damage(row.cell(key), calls) {
                    Some(why) => unusable.add(why, row),
                    None => unmatched.push(row),
                },
                [call] => {
                    let said = columns.read(row, reading, !calls.is_id(row.cell(key)));
                    let outdated = calls.case(call).and_then(|case| columns.outdated(&said, case));
                    let mut outdated = outdated.filter(|_| !columns.status_of(row).is_empty());
                    let is_replaced = calls.is_replaced_key(call, row.cell(key));
                    if is_replaced && calls.case(call).is_some_and(|it| it.condition() != Condition::InDoubt)
                    {
                        outdated = Some(KEYED_EARLIER);
                    } else if is_replaced && outdated.is_none() && said.says.is_ok() {
                        if said.result().is_some_and(Filled::has_id) {
                            self.warnings.push(format!("row {} {PAID_EARLIER}", row.number));
                        } else {
                            outdated = Some(ENDED_EARLIER);
                        }
                    }
                    rows.entry(call).or_default().push(outdated.map_or(said, refused));
                }
                _ => {
                    let why = several(row, &matched, calls, columns, reading);
                    for call in matched {
                        rows.entry(call).or_default().push(refused(&why));
                    }
                }
            }
        }
        Sorted { said: rows, unmatched, left_out }
    }

    fn count(&mut self, status: String, meaning: &Meaning) {
        match self.statuses.iter_mut().find(|(known, ..)| *known == status) {
            Some((_, rows, _)) => *rows += 1,
            None if status.is_empty() => {}
            None => self.statuses.push((status, 1, meaning.clone())),
        }
    }
}

/// Says why a row that names several calls in doubt decides none of them.
fn several(
    row: &Row,
    matched: &[Call<'_>],
    calls: &Calls<'_>,
    columns: &Columns<'_>,
    reading: &Reading,
) -> String {
    let has_id = columns.read(row, reading, true).result().is_some_and(Filled::has_id);
    let is_only_one = |call: &Call<'_>| {
        let is_alone = calls.case(*call).is_some_and(|case| case.open().len() == 1);
        is_alone && matched.iter().filter(|it| it.effect == call.effect).count() == 1
    };
    let way_out = if has_id && matched.iter().any(is_only_one) {
        causes::choose_an_effect(columns.audience)
    } else {
        String::new()
    };
    causes::several_in_doubt(matched, calls, columns) + &way_out
}
