//! Reads what the newest records have in common with the rows. An export also has operations that have ended.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use idem_core::{
    admin::{Filter, Notes, Recorded, Wanted},
    store::{OperationId, Record},
};

use super::Progress;
use crate::{
    CaseFile, Desk, Refused,
    desk::store::optional,
    text::{provider_ids::values_in, sanitize::visible},
};

const PAGE: u32 = 500;

/// An effect of a record.
pub(super) struct Other {
    pub(super) operation: OperationId,
    /// The name of the operation, as people see it.
    pub(super) name: String,
    pub(super) effect: String,
    /// Whatever in its result could be an id.
    pub(super) values: Vec<String>,
}

/// Each map has only the references or ids that were asked for.
#[derive(Default)]
pub(super) struct Others {
    by_reference: HashMap<String, Vec<Arc<Other>>>,
    by_id: HashMap<String, Vec<Arc<Other>>>,
}

impl Others {
    pub(super) fn ask_for(&mut self, reference: Option<String>, ids: &[String]) {
        self.by_reference.extend(reference.map(|it| (it, Vec::new())));
        self.by_id.extend(ids.iter().map(|id| (id.clone(), Vec::new())));
    }

    fn note(&mut self, record: &Record) {
        let notes = Notes::of(record);
        for Recorded { name: effect, result } in Recorded::of(record).unwrap_or_default() {
            let reference = notes.reference(&effect).map(|it| visible(it).trim().to_owned());
            let reference = reference.filter(|it| self.by_reference.contains_key(it));
            let result = result.and_then(|it| serde_json::from_str(&it).ok());
            let values: Vec<_> = result.iter().flat_map(values_in).collect();
            if reference.is_none() && !values.iter().any(|it| self.by_id.contains_key(it)) {
                continue;
            }
            let other =
                Arc::new(Other { operation: record.operation, name: record.id.name(), effect, values });
            if let Some(reference) = reference {
                self.by_reference.entry(reference).or_default().push(Arc::clone(&other));
            }
            for value in &other.values {
                if let Some(owners) = self.by_id.get_mut(value) {
                    owners.push(Arc::clone(&other));
                }
            }
        }
    }

    /// The calls with this reference, other than this effect of this record.
    pub(super) fn sharing(&self, reference: &str, record: &Record, effect: &str) -> Vec<&Other> {
        without(self.by_reference.get(reference), record, effect).collect()
    }

    /// The other calls whose result has all these ids.
    pub(super) fn owners(
        &self,
        ids: &[String],
        record: &Record,
        effect: &str,
    ) -> impl Iterator<Item = &Other> {
        let owners = without(ids.first().and_then(|id| self.by_id.get(id)), record, effect);
        owners.filter(move |other| ids.iter().all(|id| other.values.contains(id)))
    }

    /// Returns one of the [`owners`](Self::owners). It prefers an effect of the same name, and then another operation.
    pub(super) fn owner(&self, ids: &[String], record: &Record, effect: &str) -> Option<&Other> {
        let owners = self.owners(ids, record, effect);
        owners.max_by_key(|other| (other.effect == effect, other.operation != record.operation))
    }
}

fn without<'a>(
    others: Option<&'a Vec<Arc<Other>>>,
    record: &Record,
    effect: &str,
) -> impl Iterator<Item = &'a Other> {
    let others = others.into_iter().flatten().map(Arc::as_ref);
    others.filter(move |other| other.operation != record.operation || other.effect != effect)
}

impl Desk {
    /// Reads the operations in doubt, which may be older than the newest records, and then those. Returns a
    /// warning if it has not read all records.
    pub(super) async fn read_others(
        &self,
        others: &mut Others,
        doubts: &[CaseFile],
        progress: Progress<'_>,
    ) -> Result<Option<&'static str>, Refused> {
        if others.by_reference.is_empty() && others.by_id.is_empty() {
            return Ok(None);
        }
        for case in doubts {
            others.note(&case.record);
        }
        let noted: HashSet<_> = doubts.iter().map(|case| case.record.operation).collect();
        let mut filter = Filter::default();
        filter.limit = PAGE;
        let mut read = 0;
        for _ in 0..Wanted::WINDOW / PAGE {
            let Some(page) = optional(self.store.list_records(&filter).await)? else {
                return Ok(Some(
                    "the store cannot list its records, so no row was compared with a finished operation",
                ));
            };
            for record in page.records.iter().filter(|it| !noted.contains(&it.operation)) {
                others.note(record);
            }
            read += page.records.len();
            progress(read);
            let Some(next) = page.next else { return Ok(None) };
            filter.before = next;
        }
        Ok(Some("the rows were compared only with the newest 300,000 records"))
    }
}
