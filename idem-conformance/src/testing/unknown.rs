//! Finds a closure that returns a value although it cannot know what its call has done.
//!
//! A fake may be called from another task, such as an HTTP server. So each closure that runs during a call may
//! have made it.

use std::collections::HashSet;

use idem_core::store::Fence;

/// The closure of an effect, in one run.
type Closure = (Fence, String);

#[derive(Default)]
pub(super) struct UnknownOutcomes {
    running: HashSet<Closure>,
    lost: Vec<LostReply>,
}

/// A call that was carried out, and whose caller has not learnt that.
struct LostReply {
    provider: String,
    key: String,
    /// The closures that may have made the call, and have not ended.
    suspects: HashSet<Closure>,
}

impl UnknownOutcomes {
    pub(super) fn begin(&mut self, fence: Fence, effect: &str) {
        // The handler may have dropped an earlier closure of this effect.
        self.end(fence, effect, false);
        self.running.insert((fence, effect.to_owned()));
    }

    /// Returns the mistake, if all closures that may have made a call with a lost reply have returned values.
    pub(super) fn end(&mut self, fence: Fence, effect: &str, is_value: bool) -> Option<String> {
        let closure = (fence, effect.to_owned());
        self.running.remove(&closure);
        self.lost.retain_mut(|lost| !lost.suspects.remove(&closure) || is_value);
        let provider = self.lost.extract_if(.., |lost| lost.suspects.is_empty()).last()?.provider;
        Some(format!(
            "`{effect}` returned a value, although {provider} has carried out a call whose reply was lost, which \
             breaks rule 2; return `Fault::unknown`, or look the call up with the fake's `find`; call \
             `allow_unknown_outcomes` on the fake if this call moves no money, or if the handler books it as pending, \
             keeps its reservation, and something is sure to settle it, such as a job that asks the provider"
        ))
    }

    pub(super) fn end_run(&mut self, fence: Fence) {
        self.running.retain(|(run, _)| *run != fence);
        self.lost.retain(|lost| lost.suspects.iter().all(|(run, _)| *run != fence));
    }

    pub(super) fn lose_reply(&mut self, provider: &str, key: &str) {
        if !self.running.is_empty() {
            let suspects = self.running.clone();
            self.lost.push(LostReply { provider: provider.to_owned(), key: key.to_owned(), suspects });
        }
    }

    /// Notes that the provider has told the outcome of the calls with this key, or of all its calls.
    pub(super) fn learn(&mut self, provider: &str, key: Option<&str>) {
        self.lost.retain(|lost| lost.provider != provider || key.is_some_and(|key| lost.key != key));
    }
}
