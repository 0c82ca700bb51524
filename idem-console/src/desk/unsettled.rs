//! The calls that an operation has left without a result when it ended.

use idem_core::{
    admin::{Notes, Recorded},
    store::State,
};

use super::case::{Case, HANDLER, both_forms};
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

impl Case {
    /// Returns the calls that were open when a person or a reconciliation gave the response.
    ///
    /// A first run that ends by itself can leave one too, for a whole handler or a deferred result. That run knew
    /// the outcome. Each decision raises the fencing token, so the token tells the two apart.
    pub(crate) fn unsettled_calls(&self, reveal: bool) -> Vec<UnsettledCall> {
        if !matches!(self.record.state, State::Completed { .. }) || self.record.token <= 1 {
            return Vec::new();
        }
        let notes = Notes::of(&self.record);
        let call = |Recorded { name, .. }| UnsettledCall {
            label: label(&name),
            reference: notes.reference(&name).map(ToOwned::to_owned),
            provider_key: (reveal && name != HANDLER).then(|| both_forms(&self.record.provider_key(&name))),
        };
        Recorded::of(&self.record)
            .unwrap_or_default()
            .into_iter()
            .filter(|it| it.result.is_none())
            .map(call)
            .collect()
    }

    /// Says in a list that such calls exist. Not a stable interface.
    #[doc(hidden)]
    pub fn unsettled_note(&self) -> Option<String> {
        match &self.unsettled_calls(false)[..] {
            [] => None,
            [call] => Some(format!("{} may have happened", call.label)),
            calls => Some(format!("{} calls may have happened", calls.len())),
        }
    }
}
