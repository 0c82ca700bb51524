//! Finds references and ids that stand for more than one call, and so prove nothing about either.

use std::collections::{BTreeMap, HashMap};

use idem_core::store::Record;

use super::{
    Remarks, Rows,
    calls::{Call, Calls},
    columns::Columns,
    others::{Other, Others},
    rows::{HAS_RUN_AGAIN, Said},
};
use crate::{
    ids::{is_id, names_an_id},
    label::label,
    pasted::visible,
    sheet::Row,
};

pub(super) const SEVERAL: &str = "the key fits several calls; use a column with provider keys, or the console's list. \
    If a payment and its refund share a reference, keep the payment's row in the file, and leave it out with a \
    filter such as Type=Refund";
const OTHER_TRY: &str = "the row may be about an earlier try or a later one, since an operation of this account has \
    failed; settle it by hand, or with the console's list";
const FILLED_DOWN: &str =
    "one id is given for several calls, as after filling a column down; correct the cells";
const MIXED: &str = "the file seems to have rows of other calls with these references; keep those of one kind with \
    a filter, such as Type=Refund, or remove those of the operation that is named here";
const TWO_IDS: &str = "one reference has several ids; if the file has rows of other calls, such as payments beside \
    refunds, keep those of one kind with a filter";

/// The rows of each call's reference that the filter leaves out.
pub(super) type FilteredOut<'a> = BTreeMap<Call<'a>, Vec<&'a Row>>;

/// The file and the records, as each row is compared with them.
pub(super) struct Comparison<'a> {
    pub(super) others: Others,
    columns: &'a Columns<'a>,
    /// The column of the references.
    key: usize,
    filtered_out: FilteredOut<'a>,
    /// The calls for which the file gives these ids together, and those for which it gives this one.
    by_ids: HashMap<Vec<String>, Vec<Call<'a>>>,
    by_id: HashMap<String, Vec<Call<'a>>>,
}

enum Verdict {
    Usable,
    Warning(String),
    Refusal(String),
    /// A refusal which shows that the file has rows of other calls under the same references.
    RowOfOtherCall(String),
}

impl<'a> Comparison<'a> {
    pub(super) fn of(
        rows: &Rows<'a>,
        columns: &'a Columns<'a>,
        key: usize,
        filtered_out: FilteredOut<'a>,
    ) -> Self {
        let mut others = Others::default();
        let mut by_ids = HashMap::<_, Vec<_>>::new();
        let mut by_id = HashMap::<_, Vec<_>>::new();
        for (call, rows) in rows {
            for said in rows {
                others.ask_for(said.is_by_reference.then(|| visible(said.row.cell(key))), said.ids());
                by_ids.entry(said.ids().to_vec()).or_default().push(*call);
                for id in said.ids() {
                    by_id.entry(id.clone()).or_default().push(*call);
                }
            }
        }
        Self { others, columns, key, filtered_out, by_ids, by_id }
    }

    /// Refuses each row whose reference or id also belongs to another call.
    pub(super) fn refuse_reused(&self, calls: &Calls<'_>, rows: &mut Rows<'a>, warnings: &mut Remarks) {
        let is_filtered = self.columns.filter.is_some();
        let mut is_mixed = false;
        for (call, rows) in rows.iter_mut() {
            let Some(case) = calls.case(*call) else { continue };
            for said in rows.iter_mut().filter(|it| it.says.is_ok()) {
                match self.judge(said, *call, &case.record) {
                    Verdict::Usable => {}
                    Verdict::Warning(why) => warnings.add(why, said.row),
                    Verdict::Refusal(why) => said.says = Err(why),
                    Verdict::RowOfOtherCall(why) => {
                        said.says = Err(why);
                        is_mixed = true;
                    }
                }
            }
        }
        for rows in rows.values_mut().filter(|_| !is_filtered) {
            // A call with two ids keeps its rows, so that it is named: it may have been done twice.
            let has_two_ids = has_two_ids(rows);
            for said in rows.iter_mut().filter(|it| it.is_by_reference && it.says.is_ok()) {
                if has_two_ids {
                    warnings.add(TWO_IDS, said.row);
                } else if is_mixed {
                    said.says = Err(MIXED.to_owned());
                }
            }
        }
    }

    fn judge(&self, said: &Said<'_>, call: Call<'a>, record: &Record) -> Verdict {
        let ids = said.ids();
        let owner = self.others.owner(ids, record, call.effect);
        let is_other_call = |it: &Call<'a>| *it != call;
        if said.is_by_reference {
            let sharing = self.others.sharing(&visible(said.row.cell(self.key)), record, call.effect);
            if !sharing.into_iter().all(|other| self.is_filtered_out(other, said, call)) {
                let is_other_kind = owner.is_some_and(|it| it.effect != call.effect);
                let why = SEVERAL.to_owned();
                return if is_other_kind { Verdict::RowOfOtherCall(why) } else { Verdict::Refusal(why) };
            }
            if ids.is_empty() && self.others.has_failure_near(record) {
                return Verdict::Refusal(OTHER_TRY.to_owned());
            }
            // Our own list has the version of the record, which tells its runs apart.
            if ids.is_empty() && record.token > 1 && self.columns.version.is_none() {
                return Verdict::Refusal(HAS_RUN_AGAIN.to_owned());
            }
        }
        if !ids.is_empty() && self.by_ids.get(ids).into_iter().flatten().any(is_other_call) {
            return Verdict::Refusal(FILLED_DOWN.to_owned());
        }
        if let Some(owner) = owner {
            return judge_owned(owner, said, call, record);
        }
        let is_shared = |id: &String| {
            self.by_id.get(id).into_iter().flatten().any(is_other_call)
                || self.others.owner(std::slice::from_ref(id), record, call.effect).is_some()
        };
        if ids.iter().any(is_shared) {
            return Verdict::Warning("one of its ids also belongs to another call".to_owned());
        }
        Verdict::Usable
    }

    /// Whether the filter leaves out the row of another kind of call with the same reference. That row has the
    /// call's stored id, and unlike a customer's id, the kept row does not have it in that column too.
    fn is_filtered_out(&self, other: &Other, kept: &Said<'_>, call: Call<'a>) -> bool {
        let has_its_id = |row: &&Row| {
            row.cells.iter().enumerate().any(|(at, cell)| {
                let is_an_id = is_id(cell) || names_an_id(self.columns.header.cell(at));
                is_an_id && other.values.contains(cell) && kept.row.cell(at) != cell
            })
        };
        let left_out = self.filtered_out.get(&call).into_iter().flatten();
        let mut other_kinds = left_out.filter(|row| self.columns.is_of_another_kind(row));
        other.effect != call.effect && other_kinds.any(has_its_id)
    }
}

/// Judges a row whose id is the result of another call.
fn judge_owned(owner: &Other, said: &Said<'_>, call: Call<'_>, record: &Record) -> Verdict {
    let why = if owner.operation == record.operation {
        format!("its id is a result of {} in the same operation", label(&owner.effect))
    } else {
        format!("its id is a result of another operation, {}", owner.name)
    };
    if said.is_by_reference {
        Verdict::RowOfOtherCall(format!(
            "{why}; if this call returns that id too, match it by its provider key"
        ))
    } else if owner.effect == call.effect {
        Verdict::Refusal(format!("{why}; correct the cell, or settle it by hand"))
    } else {
        // A capture rightly returns the id of its payment.
        Verdict::Warning(why)
    }
}

fn has_two_ids(rows: &[Said<'_>]) -> bool {
    let mut ids = rows.iter().filter(|it| it.is_by_reference).map(Said::ids).filter(|it| !it.is_empty());
    ids.next().is_some_and(|first| ids.any(|it| it != first))
}
