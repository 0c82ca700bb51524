//! The state of each call of an operation, which the pages, the cards, the lists and the command all show.

use std::collections::HashSet;

use idem_core::admin::{Notes, Recorded};

/// What is known of one call or step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum CallState {
    /// It has a result.
    Done,
    /// A person or a reconciliation has given its result.
    Found,
    /// Its deadline has passed, and no call was done.
    GivenUp,
    /// The provider has confirmed its void.
    Voided,
    /// The handler has gone on to void it, but the provider has not confirmed that. So it may stand.
    VoidOwed,
    /// It has succeeded, and its result could not be stored.
    ResultMissing,
    /// It may have happened.
    Open,
    /// It was refused, was found not done, or has no start record.
    #[default]
    NoResult,
}

impl CallState {
    /// Its name on pages and in the command's text.
    pub const fn words(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Found => "done, by a finding",
            Self::GivenUp => "given up, not done",
            Self::Voided => "voided",
            Self::VoidOwed => "may have happened, void not confirmed",
            Self::ResultMissing => "done, result missing",
            Self::Open => "may have happened",
            Self::NoResult => "no result",
        }
    }

    /// Whether the provider may have done something of which the handler has no result.
    pub const fn is_open(self) -> bool {
        matches!(self, Self::VoidOwed | Self::ResultMissing | Self::Open)
    }

    /// Says what its name does not tell.
    pub const fn explanation(self) -> Option<&'static str> {
        match self {
            Self::GivenUp => Some(
                "It was given up because its deadline has passed (give_up_after), and no call had succeeded. The \
                 handler got the result that it has chosen for this case.",
            ),
            Self::VoidOwed => Some("The call may stand, since the provider has not confirmed its void."),
            Self::Done | Self::Found | Self::Voided | Self::ResultMissing | Self::Open | Self::NoResult => {
                None
            }
        }
    }

    pub(crate) const fn has_result(self) -> bool {
        matches!(self, Self::Done | Self::Found)
    }

    /// Its class in the style of the pages.
    pub(crate) const fn tone(self) -> &'static str {
        match self {
            Self::Done | Self::Found => "good",
            Self::GivenUp => "warn",
            Self::Voided | Self::NoResult => "plain",
            Self::VoidOwed | Self::ResultMissing | Self::Open => "bad",
        }
    }
}

/// Returns the name and the state of each effect.
pub(crate) fn states(effects: &[Recorded], notes: &Notes) -> Vec<(String, CallState)> {
    let with_result = effects.iter().filter(|it| it.result.is_some());
    let voided: HashSet<_> = with_result.filter_map(|it| it.name.strip_prefix("void ")).collect();
    let state = |Recorded { name, result }: &Recorded| match result {
        None if notes.was_done(name) => CallState::ResultMissing,
        None => CallState::Open,
        Some(_) if notes.is_voided(name) && voided.contains(&**name) => CallState::Voided,
        Some(_) if notes.is_voided(name) => CallState::VoidOwed,
        Some(_) if notes.is_given_up(name) => CallState::GivenUp,
        Some(_) if notes.is_finding(name) => CallState::Found,
        Some(_) => CallState::Done,
    };
    effects.iter().map(|it| (it.name.clone(), state(it))).collect()
}

/// Returns the names of the calls in such a state.
pub(crate) fn named(calls: &[(String, CallState)], is_wanted: impl Fn(CallState) -> bool) -> Vec<String> {
    calls.iter().filter(|(_, state)| is_wanted(*state)).map(|(name, _)| name.clone()).collect()
}
