//! Compares the cells that become results with the ids that earlier calls have returned.

use serde_json::Value;

use super::{
    Remarks, Rows,
    calls::Calls,
    columns::Columns,
    rows::{NO_STATUS, Said},
    template::ROUNDED,
};
use crate::text::flag::Flag;
use crate::{
    Desk,
    decisions::result_shape::Known,
    text::provider_ids::{has_form_of, ids_in, is_formatted_number, is_id, is_like, values_in},
};

const NO_ID: &str = "the result is no id, unlike the earlier ones; give its status a result of its own, or accept \
    results of any shape";
const ASSUMED: &str = "the file has no status, so the call counts as done only because the cell looks like a result; \
    check that this column has no error codes";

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
            all.push((
                call.effect,
                rows,
                self.last_results(case, call.effect, known).await.unwrap_or_default(),
            ));
        }
        for (effect, rows, mut results) in all {
            // The name of an effect stands for one provider account, also in a route that has no results yet.
            if results.is_empty() {
                let same = known.iter().filter(|((_, name), _)| name == effect);
                results.extend(same.flat_map(|(_, results)| results.iter().flatten().cloned()));
            }
            let ids = results.iter().flat_map(ids_in).collect();
            let values = results.iter().flat_map(values_in).collect();
            let earlier = Earlier { results, ids, values };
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
        let is_vouched = if self.ids.is_empty() {
            filled.is_called_id && filled.ids.iter().all(|it| is_id(it))
        } else {
            filled.ids.iter().all(|cell| self.ids.iter().any(|it| is_like(it, cell)))
        };
        if said.is_assumed && !is_known && (filled.ids.is_empty() || !is_vouched) {
            return Err(format!("the cell is not like an earlier id, and {NO_STATUS}"));
        }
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
        if said.is_assumed {
            warnings.add(ASSUMED, said.row);
        }
        if filled.may_be_rounded {
            warnings.add("the number ends in zeros, as if a spreadsheet had rounded it", said.row);
            // `any_shape` would turn the id into a JSON number.
            if filled.result.bytes().all(|it| it.is_ascii_digit())
                && !self.results.iter().any(Value::is_number)
            {
                filled.result = format!("\"{}\"", filled.result);
            }
        }
        Ok(())
    }
}
