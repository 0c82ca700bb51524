//! Warns if the provider's id that a person has given is also the result of another call.

use std::collections::HashMap;

use idem_core::admin::Recorded;

use crate::{
    CaseFile, Ruling,
    text::{
        escape::label,
        provider_ids::{ids_in, values_in},
    },
};

/// A shorter value may be a code, which many calls return.
const SHORTEST: usize = 4;

/// A call that is about to get a result with ids.
struct Given<'a> {
    case: &'a CaseFile,
    effect: &'a str,
    ids: Vec<String>,
    /// The first other call that has all these ids.
    owner: Option<String>,
}

#[derive(Default)]
pub(super) struct ReusedIds<'a> {
    /// By their first id.
    calls: HashMap<String, Vec<Given<'a>>>,
}

impl<'a> ReusedIds<'a> {
    /// Compares the results of these rulings with each other.
    pub(super) fn among(rulings: &[(&'a CaseFile, &'a Ruling)]) -> Self {
        let mut reused = Self::default();
        for (case, ruling) in rulings {
            for (effect, result) in &ruling.results {
                let mut ids: Vec<_> = serde_json::from_str(result).iter().flat_map(ids_in).collect();
                ids.retain(|id| id.len() >= SHORTEST);
                let Some(first) = ids.first() else { continue };
                let same_start = reused.calls.entry(first.clone()).or_default();
                let earlier = same_start.iter().find(|it| it.ids == ids);
                let owner = earlier.map(|it| format!("{} of {}", it.effect, it.case.name()));
                same_start.push(Given { case, effect, ids, owner });
            }
        }
        reused
    }

    /// Compares them with the results of another operation. Within one, a capture returns the id of its payment.
    pub(super) fn compare(&mut self, other: &CaseFile) {
        if self.calls.is_empty() {
            return;
        }
        for Recorded { name, result } in Recorded::of(&other.record).unwrap_or_default() {
            let result = result.and_then(|it| serde_json::from_str(&it).ok());
            let values: Vec<_> = result.iter().flat_map(values_in).collect();
            for value in &values {
                for call in self.calls.get_mut(value).into_iter().flatten() {
                    let is_other = call.case.record.operation != other.record.operation;
                    if is_other && call.ids.iter().all(|id| values.contains(id)) {
                        call.owner.get_or_insert_with(|| format!("{} of {}", label(&name), other.name()));
                    }
                }
            }
        }
    }

    pub(super) fn warnings(self) -> Vec<String> {
        let warning = |Given { case, effect, owner, .. }| {
            Some(format!(
                "{effect} of {} gets an id that is also the result of {}. Look at the provider again, since one \
                 payment would be booked twice",
                case.name(),
                owner?
            ))
        };
        let mut warnings: Vec<_> = self.calls.into_values().flatten().filter_map(warning).collect();
        warnings.sort();
        warnings
    }
}
