//! Finds references and ids that stand for more than one call, and so prove nothing about either.

use std::collections::{HashMap, HashSet};

use idem_core::{admin::Recorded, store::Record};

use super::{
    Remarks, Rows,
    calls::{Call, Calls},
    causes,
    columns::Columns,
    others::{Other, Others},
    rows::Said,
};
use crate::{CaseFile, text::sanitize::visible};

/// The file and the records, as each row is compared with them.
pub(super) struct Comparison<'a> {
    pub(super) others: Others,
    columns: &'a Columns<'a>,
    /// The column of the references.
    key: usize,
    /// The calls for which the file gives these ids together, and those for which it gives this one.
    by_ids: HashMap<Vec<String>, Vec<Call<'a>>>,
    by_id: HashMap<String, Vec<Call<'a>>>,
}

enum Verdict<'a> {
    Usable,
    Warning(String),
    Refusal(String),
    /// A refusal which shows that the file has rows of other calls under the same references, such as this one.
    RowOfOtherCall(String, &'a Other),
}

/// What a person has said about the kept rows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum About {
    AnyEffect,
    /// They are about the effect of the call that is judged.
    OneEffect,
}

impl<'a> Comparison<'a> {
    pub(super) fn of(rows: &Rows<'a>, columns: &'a Columns<'a>, key: usize) -> Self {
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
        Self { others, columns, key, by_ids, by_id }
    }

    /// Refuses each row whose reference or id also belongs to another call.
    pub(super) fn refuse_reused(&self, calls: &Calls<'_>, rows: &mut Rows<'a>, warnings: &mut Remarks) {
        let is_one = calls.chosen_effect().is_some() && calls.chosen_start().is_none();
        let about = if is_one { About::OneEffect } else { About::AnyEffect };
        let is_filtered = self.columns.filter.is_some();
        let disproved = self.disproved_effects(calls, rows);
        let way_out = |said: &Said<'_>, call: Call<'a>, case: &CaseFile| {
            let helps = about == About::AnyEffect
                && !disproved.contains(call.effect)
                && self.decides_with_effect(said, call, case);
            if helps { causes::choose_the_effect(call.effect, self.columns.audience) } else { String::new() }
        };
        let mut mixed = None;
        for (call, rows) in rows.iter_mut() {
            let Some(case) = calls.case(*call) else { continue };
            for said in rows.iter_mut().filter(|it| it.says.is_ok()) {
                match self.judge(said, *call, &case.record, about) {
                    Verdict::Usable => {}
                    Verdict::Warning(why) => warnings.add(why, said.row),
                    Verdict::Refusal(why) => said.says = Err(why + &way_out(said, *call, case)),
                    Verdict::RowOfOtherCall(why, owner) => {
                        mixed.get_or_insert_with(|| causes::mixed_file(said.row.number, owner, self.columns));
                        said.says = Err(why + &way_out(said, *call, case));
                    }
                }
            }
        }
        for (call, rows) in rows.iter_mut().filter(|_| !is_filtered) {
            let Some(case) = calls.case(*call) else { continue };
            // A call with two ids keeps its rows, so that it is named: it may have been done twice.
            let has_two_ids = has_two_ids(rows);
            for said in rows.iter_mut().filter(|it| it.is_by_reference && it.says.is_ok()) {
                if has_two_ids {
                    warnings.add(causes::TWO_IDS, said.row);
                } else if let Some(why) = &mixed {
                    said.says = Err(why.clone() + &way_out(said, *call, case));
                }
            }
        }
    }

    /// Returns the effects that the kept rows cannot all be about, since one has the id of another kind of call.
    fn disproved_effects(&self, calls: &Calls<'_>, rows: &Rows<'a>) -> HashSet<&'a str> {
        let mut effects = HashSet::new();
        for (call, rows) in rows {
            let Some(case) = calls.case(*call) else { continue };
            let verdict = |said| self.judge(said, *call, &case.record, About::OneEffect);
            let mut verdicts = rows.iter().filter(|it| it.says.is_ok()).map(verdict);
            if verdicts.any(|it| matches!(it, Verdict::RowOfOtherCall(..))) {
                effects.insert(call.effect);
            }
        }
        effects
    }

    fn decides_with_effect(&self, said: &Said<'_>, call: Call<'a>, case: &CaseFile) -> bool {
        let verdict = self.judge(said, call, &case.record, About::OneEffect);
        matches!(verdict, Verdict::Usable | Verdict::Warning(_)) && case.open().len() == 1
    }

    fn judge(&self, said: &Said<'_>, call: Call<'a>, record: &Record, about: About) -> Verdict<'_> {
        let ids = said.ids();
        let owner = self.others.owner(ids, record, call.effect);
        let is_other_call = |it: &Call<'a>| *it != call;
        if said.is_by_reference {
            // Only an id can show that the row is about another call or another try.
            if ids.is_empty() {
                return Verdict::Refusal(causes::without_id(self.columns));
            }
            let mut sharing = self.others.sharing(&self.reference(said), record, call.effect);
            sharing.retain(|other| about == About::AnyEffect || other.effect == call.effect);
            if !sharing.is_empty() {
                let why = causes::shared_reference(&sharing, self.columns);
                return match owner.filter(|it| it.effect != call.effect) {
                    Some(owner) if !self.returns_its_reference(said, call, record, about) => {
                        Verdict::RowOfOtherCall(why + &self.filter_advice(), owner)
                    }
                    Some(_) | None => Verdict::Refusal(why),
                };
            }
        }
        if !ids.is_empty() && self.by_ids.get(ids).into_iter().flatten().any(is_other_call) {
            return Verdict::Refusal(causes::FILLED_DOWN.to_owned());
        }
        if let Some(owner) = owner {
            return self.judge_owned(owner, said, call, record, about);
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

    /// Judges a row whose id is the result of another call.
    fn judge_owned<'o>(
        &self,
        owner: &'o Other,
        said: &Said<'_>,
        call: Call<'_>,
        record: &Record,
        about: About,
    ) -> Verdict<'o> {
        let why = causes::other_result(owner, owner.operation == record.operation);
        if !said.is_by_reference {
            // A capture rightly returns the id of its payment.
            return if owner.effect == call.effect {
                Verdict::Refusal(format!("{why}; correct the cell, or settle it by hand"))
            } else {
                Verdict::Warning(why)
            };
        }
        if self.returns_its_reference(said, call, record, about) {
            // A refund has the id of its payment as its reference too, but so has the call that paid.
            let sharing = self.others.sharing(&self.reference(said), record, call.effect);
            return if sharing.is_empty() {
                Verdict::Warning(why)
            } else {
                Verdict::Refusal(causes::other_result_and_reference(&why, &sharing))
            };
        }
        Verdict::RowOfOtherCall(causes::by_key_only(&why), owner)
    }

    fn reference(&self, said: &Said<'_>) -> String {
        visible(said.row.cell(self.key))
    }

    /// Whether the call acts on an object that its operation has created, and returns that object's id, as the
    /// confirmation of a payment does. Only a person can say that the row is about such a call.
    fn returns_its_reference(&self, said: &Said<'_>, call: Call<'_>, record: &Record, about: About) -> bool {
        if about != About::OneEffect || said.ids() != [self.reference(said)] {
            return false;
        }
        let effects = Recorded::of(record).unwrap_or_default();
        let earlier: Vec<_> = effects.iter().map(|it| &it.name).take_while(|it| *it != call.effect).collect();
        let mut owners = self.others.owners(said.ids(), record, call.effect);
        owners.all(|owner| owner.operation == record.operation && earlier.contains(&&owner.effect))
    }

    fn filter_advice(&self) -> String {
        if self.columns.filter.is_none() { causes::filter(self.columns.audience) } else { String::new() }
    }
}

fn has_two_ids(rows: &[Said<'_>]) -> bool {
    let mut ids = rows.iter().filter(|it| it.is_by_reference).map(Said::ids).filter(|it| !it.is_empty());
    ids.next().is_some_and(|first| ids.any(|it| it != first))
}
