//! Rule 5 for a late deadline: it is met, whatever limit comes first. The rustdoc of `give_up_after` lists the exceptions.

use super::{Backlog, DEATHS, Deeds, Judge, Symptom};
use crate::{
    facts::{Facts, Key, Row},
    features::Feature as F,
};

/// With these, the worker does not reach the handler, or the outcome of the call stays unknown.
const OBSTACLES: [F; 6] = [
    F::Flags,
    F::RefusingLayer,
    F::RewrittenRequests,
    F::UnwrappedRoutes,
    F::RenamedRoutes,
    F::UnsureFindings,
];

impl Judge {
    /// After the deadline of each call, in a calm time without clients.
    pub(crate) fn after_deadlines(&mut self, facts: &mut Facts, rows: &[Row], backlog: &Backlog) {
        for key in facts.keys.keys().copied().collect::<Vec<_>>() {
            let history = &facts.keys[&key];
            // Any other operation that has done nothing waits for its caller.
            let is_owed =
                backlog.0.contains_key(&key) || history.dead_letters > 0 && !history.is_called_directly;
            if history.met.has(F::LateDeadlines) && is_owed && !self.may_miss_deadline(facts, rows, key) {
                let words = "is past its deadline, and is not given up".to_owned();
                self.record(facts, key, vec![(Symptom::MissedDeadline, words)]);
            }
        }
    }

    fn may_miss_deadline(&self, facts: &Facts, rows: &[Row], key: Key) -> bool {
        let (history, deeds) = (&facts.keys[&key], Deeds::of(facts, rows, key));
        let has_met = |features: &[F]| features.iter().any(|it| history.met.has(*it));
        let is_interrupted = has_met(&[F::Kills, F::Freezes, F::StoreErrors, F::MissingKeys]);
        let is_rejected = has_met(&[F::DroppedTransactions, F::Refusals])
            || has_met(&[F::ShownErrors]) && (is_interrupted || self.story.showing.is_rejected());
        !deeds.ends().is_empty()
            || has_met(&OBSTACLES)
            || history.is_stopped
            || history.deaths >= DEATHS
            || is_rejected
            // The record may not say that the first call was tried, and a relay's last try may not have run.
            || is_interrupted && !deeds.is_any()
            // Its tombstone makes a dead letter at once.
            || history.dead_letters > 0 && (history.is_erased || facts.has_dropped_content)
    }
}
