//! The one name that people see for each state, and the sentence that explains it. The manual has the same.

use super::case::{CaseFile, Condition};

pub(crate) const ABANDONED: &str = "abandoned";

const MEANINGS: [(&str, &str); 7] = [
    (
        "in doubt",
        "A call to a provider may have happened, and is not repeated until somebody has looked it up.",
    ),
    ("stopped", "A person or a limit has told the worker to leave this work alone."),
    ("blocked", "The work is half done and keeps failing, until somebody removes the cause."),
    (
        ABANDONED,
        "The last run has failed or died, and the work waits for the worker or its client to try again.",
    ),
    (
        "dead letter",
        "An event or a job has failed too often, and is not tried again until somebody asks for that.",
    ),
    ("failing job", "The last try of a queued job has failed, and it is tried again by itself."),
    ("failing event", "The broker has not accepted an event, which is sent again by itself."),
];

/// Returns the sentence for the name of a state in which work waits.
pub(crate) fn meaning(state: &str) -> Option<&'static str> {
    MEANINGS.into_iter().find(|(name, _)| *name == state).map(|(_, meaning)| meaning)
}

impl Condition {
    /// The name on pages and in the command's text.
    pub const fn state_name(self) -> &'static str {
        if matches!(self, Self::Abandoned) { ABANDONED } else { self.words() }
    }
}

impl CaseFile {
    /// The name of its state on pages and in the command's text.
    pub(crate) fn state_name(&self) -> &'static str {
        let is_abandoned = self.condition() == Condition::Abandoned && !self.is_blocked();
        if is_abandoned { ABANDONED } else { self.words() }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_explains_each_state_in_the_same_words() {
        // A packed crate has no manual.
        let Ok(guide) = std::fs::read_to_string("../docs/guides/console.md") else { return };
        for (state, meaning) in super::MEANINGS {
            assert!(guide.contains(&format!("| {state} | {meaning} |")), "{state}");
        }
    }
}
