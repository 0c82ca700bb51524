//! The calls that an operation has left without a result when it ended.

use idem_core::{
    admin::{Notes, Recorded},
    store::State,
};

use super::case::{CaseFile, HANDLER, both_forms};
use crate::text::escape::label;

/// A call that may have happened, in an operation that has a response. Nobody can decide it any more.
#[derive(Clone)]
pub struct UnsettledCall {
    /// The name of its effect, as a person reads it.
    pub label: String,
    /// The handler's reference.
    pub reference: Option<String>,
    /// As hex digits and as a UUID, if secrets are revealed. A whole handler has none.
    pub provider_key: Option<(String, String)>,
}

/// Hides the reference and the key.
impl std::fmt::Debug for UnsettledCall {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UnsettledCall").field("label", &self.label).finish_non_exhaustive()
    }
}

impl CaseFile {
    /// Returns the calls that were open when a person or a reconciliation gave the response.
    ///
    /// A run that ends by itself can leave one too, for a whole handler or a deferred result, but it knew the
    /// outcome. A run ends within its lease, while a decision comes after the lease and raises the fencing token.
    pub(crate) fn unsettled_calls(&self, reveal: bool) -> Vec<UnsettledCall> {
        let State::Completed { response, ended_at } = &self.record.state else { return Vec::new() };
        let was_decided = self.record.token > 1 && *ended_at >= self.record.lease_until;
        if !was_decided {
            return Vec::new();
        }
        // For a whole handler, a response of success is the finding that it has done its work.
        let is_settled = |it: &Recorded| it.result.is_some() || it.name == HANDLER && response.status() < 400;
        let notes = Notes::of(&self.record);
        let call = |Recorded { name, .. }| UnsettledCall {
            label: label(&name),
            reference: notes.reference(&name).map(ToOwned::to_owned),
            provider_key: (reveal && name != HANDLER).then(|| both_forms(&self.record.provider_key(&name))),
        };
        Recorded::of(&self.record)
            .unwrap_or_default()
            .into_iter()
            .filter(|it| !is_settled(it))
            .map(call)
            .collect()
    }
}
