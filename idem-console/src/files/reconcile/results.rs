//! Turns the filled template of each row into JSON, and compares its ids with those of earlier calls.

use idem_core::admin::Notes;

use super::{
    Remarks, Rows,
    calls::Calls,
    columns::Columns,
    rows::Said,
    template::{ROUNDED, Text},
};
use crate::{
    Desk,
    decisions::{
        result_shape::{Known, is_scalar},
        result_text::{Entrance, NO_ID, ResultReader},
    },
    text::{
        flag::Flag,
        provider_ids::{has_form_of, ids_in, is_like, values_in},
    },
};

impl Desk {
    /// Refuses each row whose result is a word or a damaged number. The others get their JSON, and keep only real ids.
    pub(super) async fn read_results(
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
            let earlier = Earlier {
                reader: ResultReader { earlier: &results, is_scalar, any_shape, audience: self.audience },
                ids: results.iter().flat_map(ids_in).collect(),
                values: results.iter().flat_map(values_in).collect(),
            };
            for said in rows {
                if let Err(why) = earlier.read(said, columns, warnings) {
                    said.says = Err(why);
                }
            }
        }
    }
}

/// What the last calls of an effect have returned.
struct Earlier<'a> {
    reader: ResultReader<'a>,
    /// What looks like an id in them, and what could be one.
    ids: Vec<String>,
    values: Vec<String>,
}

impl Earlier<'_> {
    /// The error says why the row cannot be used.
    fn read(&self, said: &mut Said<'_>, columns: &Columns<'_>, warnings: &mut Remarks) -> Result<(), String> {
        let Ok(Some(filled)) = &mut said.says else { return Ok(()) };
        let (reader, status) = (&self.reader, columns.status_of(said.row));
        if filled.may_be_rounded && !reader.any_shape {
            return Err(Flag::AnyShape.after(ROUNDED, columns.audience));
        }
        let is_vouched = |cell: &String| self.ids.iter().any(|it| is_like(it, cell));
        if !columns.is_whole(said.row)
            && !reader.any_shape
            && !self.ids.is_empty()
            && !filled.ids.iter().all(|cell| is_vouched(cell) || reader.earlier.iter().any(|it| it == cell))
        {
            return Err(format!("its result is unlike the earlier ids, and {}", columns.widths.ragged()));
        }

        let has_ids = filled.is_called_id;
        let entrance = if filled.has_cells { Entrance::Cell { has_ids } } else { Entrance::Typed(&status) };
        let is_word = |it: &&Text| {
            !reader.takes_cell(&it.cell, &it.field, it.has_ids)
                && (it.is_for_id || reader.had_ids_in(&it.field))
        };
        if let Some(Text { column, .. }) = filled.texts.iter().find(is_word) {
            return Err(format!(
                "the result has the cell of {column:?} in the place of an id, but that {NO_ID}. For a decline, give its \
                 status a result of its own, or leave the template empty, and write the whole JSON in each cell"
            ));
        }
        let json = reader.read(&filled.result, entrance).map_err(|why| format!("the result {why}"))?;
        json.get().clone_into(&mut filled.result);

        // What earlier calls have returned more than once is a code, such as that of a decline.
        let is_code = |id: &String| self.values.iter().filter(|it| *it == id).count() > 1;
        filled.ids.retain(|id| reader.is_id(id, has_ids) && !is_code(id));
        let is_usual = |id: &String| self.ids.iter().any(|it| has_form_of(it, id));
        if !self.ids.is_empty() && !filled.ids.iter().all(is_usual) {
            warnings.add("its id is unlike the earlier ones in prefix, alphabet or length", said.row);
        }
        if filled.may_be_rounded {
            warnings.add("the number ends in zeros, as if a spreadsheet had rounded it", said.row);
        }
        Ok(())
    }
}
