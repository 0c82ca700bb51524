//! Rule 5 for queued jobs: each dead letter has a cause in its story. The rustdoc of `Relay` lists them.

use super::{Judge, Symptom, progress::may_take_another_path};
use crate::{
    facts::{Facts, Key},
    features::Feature as F,
    service::JOB_TRIES,
};

/// What can make a try of a job fail.
const FAILURES: [F; 15] = [
    F::Kills,
    F::Aborts,
    F::Panics,
    F::Freezes,
    F::StoreErrors,
    F::DroppedTransactions,
    F::LostCalls,
    F::SlowAnswers,
    F::Outages,
    F::Replayed500s,
    F::RefusedRepeats,
    F::RefusalsForGood,
    F::LingeringCalls,
    F::MissingKeys,
    F::Stops,
];

/// The message of a queued job that has not ended.
pub(crate) struct JobMessage {
    pub(crate) id: String,
    pub(crate) key: Key,
    pub(crate) is_dead: bool,
    pub(crate) tries: u32,
    /// Its operation is in progress or in doubt.
    pub(crate) is_open: bool,
}

impl JobMessage {
    /// Whether it waits for the worker or an operator, and no longer for a relay.
    pub(crate) fn is_held(&self) -> bool {
        !self.is_dead && self.is_open && self.tries >= JOB_TRIES
    }
}

impl Judge {
    /// Judges the dead letters that are new since the last event.
    pub(crate) fn of_dead_letters(&mut self, facts: &mut Facts, messages: &[JobMessage]) {
        for key in facts.keys.keys().copied().collect::<Vec<_>>() {
            let dead: Vec<_> = messages.iter().filter(|it| it.key == key && it.is_dead).collect();
            let known = std::mem::replace(&mut facts.of(key).dead_letters, dead.len());
            if dead.len() > known
                && dead.iter().filter(|it| self.has_cause_to_die(facts, it)).count() < dead.len() - known
            {
                let words = "is a dead letter, although nothing in its story explains that".to_owned();
                self.record(facts, key, vec![(Symptom::DeadWithoutCause, words)]);
            }
        }
    }

    fn has_cause_to_die(&self, facts: &Facts, message: &JobMessage) -> bool {
        let history = &facts.keys[&message.key];
        // Like another input, a tombstone of a failed job makes a dead letter at once.
        let cannot_run = history.changes > 0 || history.is_erased || facts.has_dropped_content;
        let has_failed = FAILURES.iter().any(|it| history.met.has(*it))
            || may_take_another_path(&self.story.purchases[message.key.purchase].program);
        // Another caller may have begun the operation since the last try.
        let has_other_caller = history.queued > 1 || history.in_flight > 0;
        cannot_run || has_failed && message.tries >= JOB_TRIES && (!message.is_open || has_other_caller)
    }
}
