//! Finds the rows that contradict a recent decision, which a person may still be able to correct.

use std::collections::{BTreeMap, HashSet};

use idem_core::admin::Notes;

use super::{Reading, calls::Calls, columns::Columns, spans};
use crate::{
    Desk, Refused, decisions::batch::named, desk::store::optional, files::sheet::Row, text::escape::label,
};

impl Desk {
    /// Returns a sentence for each call among the last decisions that one of these rows contradicts.
    pub(super) async fn contradictions(
        &self,
        rows: &[&Row],
        key: usize,
        columns: &Columns<'_>,
        reading: &Reading,
    ) -> Result<Vec<String>, Refused> {
        let (mut records, mut seen) = (Vec::new(), HashSet::new());
        for (id, decision) in optional(self.store.latest_decisions().await)?.unwrap_or_default() {
            if seen.insert(decision.operation) {
                // A damaged record must not hide the others.
                let record = self.store.records().find(&id).await.ok().flatten();
                records.extend(record.filter(|it| it.operation == decision.operation));
            }
        }
        let cases = self.cases(records).await?;
        let calls = Calls::decided(&cases).about(reading.effect.as_deref());
        let mut said = BTreeMap::<_, [Vec<usize>; 2]>::new();
        for row in rows {
            for call in calls.named_by(row.cell(key)) {
                let [happened, not_done] = said.entry(call).or_default();
                match columns.read(row, reading, false) {
                    it if it.says == Ok(None) => not_done.push(row.number),
                    it if it.result().is_some() => happened.push(row.number),
                    _ => {}
                }
            }
        }
        let mut found = Vec::new();
        for (call, [happened, not_done]) in said {
            let Some(case) = calls.case(call) else { continue };
            let (rows, what) = match Notes::of(&case.record).is_finding(call.effect) {
                false if !happened.is_empty() => (happened, "happened, but its next run may call it again"),
                true if happened.is_empty() && !not_done.is_empty() => {
                    (not_done, "did not happen, but it has a result")
                }
                true | false => continue,
            };
            found.push(format!(
                "{}: by the file, {} {what}, as a person has decided. Until it runs, you can end it with a response",
                named(case, &spans(&rows)),
                label(call.effect)
            ));
        }
        Ok(found)
    }
}
