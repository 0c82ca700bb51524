//! The incidents as the command prints them.

use std::collections::HashSet;

use super::{Incident, Incidents, Trouble};
use crate::{Desk, Refused, lists::retries::Retries, rough};

/// All incidents as text.
#[expect(missing_debug_implementations, reason = "causes must not reach a log")]
pub struct IncidentSummary {
    /// The states that have incidents, the most urgent first.
    pub sections: Vec<Section>,
    /// Sentences on what was checked, and what was not.
    pub notes: Vec<String>,
    /// The names of the operations in these incidents.
    pub operations: HashSet<String>,
    /// `None` if the store cannot tell.
    pub retries: Option<Retries>,
}

/// The incidents of one state.
#[expect(missing_debug_implementations, reason = "causes must not reach a log")]
pub struct Section {
    /// Such as `12 in doubt`.
    pub heading: String,
    /// The sentence that explains the state.
    pub meaning: &'static str,
    /// Whether the state ends only when a person acts.
    pub needs_person: bool,
    /// The arguments of the command that lists this work, if there is one.
    pub command: Option<&'static str>,
    /// The largest comes first.
    pub incidents: Vec<IncidentLine>,
}

/// One incident.
#[expect(missing_debug_implementations, reason = "causes must not reach a log")]
pub struct IncidentLine {
    /// Its consequence, with its route or job and its age.
    pub headline: String,
    /// Its error.
    pub cause: String,
}

impl IncidentSummary {
    /// Reads what the first page of the console reads.
    ///
    /// # Errors
    /// `Store`.
    pub async fn of(desk: &Desk) -> Result<Self, Refused> {
        let incidents = Incidents::of(desk).await?;
        let line = |it: &Incident| {
            let (number, consequence) = it.headline();
            let age = rough(incidents.now.duration_since(it.since).unwrap_or_default());
            let since = format!("since {} UTC ({age})", it.since(incidents.now));
            let facts: Vec<_> = it.subject.clone().into_iter().chain([since]).chain(it.remarks()).collect();
            IncidentLine {
                headline: format!("{number} {consequence}: {}", facts.join("; ")),
                cause: it.cause(),
            }
        };
        let section = |(state, all): &(Trouble, Vec<Incident>)| Section {
            heading: incidents.heading(*state, all, ToString::to_string),
            meaning: state.meaning(),
            needs_person: state.needs_person(),
            command: command_of(*state),
            incidents: all.iter().map(line).collect(),
        };
        Ok(Self {
            sections: incidents.states.iter().map(section).collect(),
            notes: incidents.notes(),
            operations: incidents.names,
            retries: incidents.retries,
        })
    }
}

const fn command_of(state: Trouble) -> Option<&'static str> {
    match state {
        Trouble::InDoubt | Trouble::Stopped | Trouble::Blocked => Some("doubts"),
        Trouble::Dead => Some("outbox"),
        Trouble::Abandoned => Some("doubts --all"),
        Trouble::FailingJob => Some("jobs --state failing"),
        Trouble::FailingEvent => None,
    }
}
