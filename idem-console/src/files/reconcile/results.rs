//! Compares the cells that become results with the ids that earlier calls have returned.

use idem_core::admin::Notes;
use serde_json::Value;

use super::{Remarks, Rows, calls::Calls, columns::Columns, rows::Said, template::ROUNDED};
use crate::text::flag::Flag;
use crate::{
    Desk,
    decisions::result_shape::{Known, is_scalar},
    text::provider_ids::{has_form_of, ids_in, is_formatted_number, is_like, values_in},
};

const NO_ID: &str = "the result is no id, unlike the earlier ones; give its status a result of its own, or accept \
    results of any shape";

impl Desk {
    /// Refuses each row whose result is a status or a damaged number, and leaves only real ids in the others.
    pub(super) async fn refuse_other_results(
        &self,
        calls: &Calls<'_>,
        rows: &mut Rows<'_>,
        columns: &Columns<'_>,
        any_shape: bool,
        known: &mut Known,
        warnings: &mut Remarks,
    ) {
        let mut all = Vec::new();
        for (call, rows) in rows.iter_mut().filter(|(_, rows)| rows.iter().any(|it| it.result().is_some())) {
            let Some(case) = calls.case(*call) else { continue };
            let is_scalar = Notes::of(&case.record).expected(call.effect).is_some_and(is_scalar);
            let results = self.last_results(case, call.effect, known).await.unwrap_or_default();
            all.push((call.effect, rows, results, is_scalar));
        }
        for (effect, rows, mut results, is_scalar) in all {
            // The name of an effect stands for one provider account, also in a route that has no results yet.
            if results.is_empty() {
                let same = known.iter().filter(|((_, name), _)| name == effect);
                results.extend(same.flat_map(|(_, results)| results.iter().flatten().cloned()));
            }
            let ids = results.iter().flat_map(ids_in).collect();
            let values = results.iter().flat_map(values_in).collect();
            let are_numbers = is_scalar || results.iter().any(Value::is_number);
            let earlier = Earlier { results, ids, values, are_numbers };
            for said in rows {
                if let Err(why) = earlier.compare(said, columns, any_shape, warnings) {
                    said.says = Err(why);
                }
            }
        }
    }
}

/// What the last calls of an effect have returned.
struct Earlier {
    results: Vec<Value>,
    /// What looks like an id in them, and what could be one.
    ids: Vec<String>,
    values: Vec<String>,
    /// Whether one of them, or the recorded type, is a number.
    are_numbers: bool,
}

impl Earlier {
    /// The error says why the row cannot be used.
    fn compare(
        &self,
        said: &mut Said<'_>,
        columns: &Columns<'_>,
        any_shape: bool,
        warnings: &mut Remarks,
    ) -> Result<(), String> {
        let Ok(Some(filled)) = &mut said.says else { return Ok(()) };
        if filled.may_be_rounded && !any_shape {
            return Err(Flag::AnyShape.after(ROUNDED, columns.audience));
        }
        let text_of = |it: &Value| it.as_str().map_or_else(|| it.to_string(), Into::into);
        let is_known = self.results.iter().any(|it| text_of(it) == filled.result);
        let is_vouched = filled.ids.iter().all(|cell| self.ids.iter().any(|it| is_like(it, cell)));
        if !self.ids.is_empty() && !is_known && !any_shape {
            if !columns.is_whole(said.row) && !is_vouched {
                return Err(format!("its result is unlike the earlier ids, and {}", columns.widths.ragged()));
            }
            if let Some(other) = filled.ids.iter().find(|it| !filled.takes_for_id(it)) {
                return Err(Flag::AnyShape
                    .after(if is_formatted_number(other) { ROUNDED } else { NO_ID }, columns.audience));
            }
        }

        // What earlier calls have returned more than once is a code, such as that of a decline.
        let is_code = |id: &String| self.values.iter().filter(|it| *it == id).count() > 1;
        filled.ids =
            filled.ids.iter().filter(|id| filled.takes_for_id(id) && !is_code(id)).cloned().collect();
        let is_usual = |id: &String| self.ids.iter().any(|it| has_form_of(it, id));
        if !self.ids.is_empty() && !filled.ids.iter().all(is_usual) {
            warnings.add("its id is unlike the earlier ones in prefix, alphabet or length", said.row);
        }
        if filled.may_be_rounded {
            warnings.add("the number ends in zeros, as if a spreadsheet had rounded it", said.row);
        }
        // `any_shape`, which a decline needs, would turn each id of digits into a JSON number.
        if any_shape && filled.is_cell_of_digits && !self.are_numbers {
            filled.result = format!("\"{}\"", filled.result);
        }
        Ok(())
    }
}
