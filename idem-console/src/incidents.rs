//! Groups the work that has gone wrong into incidents: a state, a route or job, and a cause.

mod groups;
mod incident;
mod long_runs;
mod summary;
mod trouble;
mod wording;

use std::{collections::HashSet, time::SystemTime};

use idem_core::{
    admin::{Stuck, copy::StoredMessage},
    outbox::Depth,
};
use tracing::warn;

use groups::{Groups, MESSAGES, READ};
pub(crate) use incident::Incident;
use long_runs::LongRuns;
pub use summary::IncidentSummary;
pub(crate) use trouble::Trouble;

use crate::{
    CaseFile, Desk, Refused,
    desk::{STUCK, hidden_rows::HiddenRows, store::optional},
    jobs::JobState,
    lists::retries::Retries,
    text::format::counted,
};

/// A store counts the messages of its outbox up to this number.
const MAX_DEPTH: u64 = 100_000;

/// All incidents, and what else waits.
/// It has no `Debug`, because references and causes must not reach a log.
pub(crate) struct Incidents {
    /// The states that have any, the most urgent first, each with its largest incident first.
    pub(crate) states: Vec<(Trouble, Vec<Incident>)>,
    /// The names of their operations.
    names: HashSet<String>,
    /// The time of the store.
    pub(crate) now: SystemTime,
    /// When each operation that needs a person has last run.
    pub(crate) last_runs: Vec<SystemTime>,
    /// The operations that wait only for the worker or their client.
    pub(crate) abandoned: usize,
    /// Those of them of which it is unknown whether they have failed.
    unchecked: usize,
    /// `None` if the store cannot tell.
    pub(crate) retries: Option<Retries>,
    pub(crate) outbox: Depth,
    /// The number of scheduled jobs, if the store can tell.
    pub(crate) scheduled: Option<usize>,
    /// Whether more jobs may be scheduled or failing than were read.
    pub(crate) has_more_jobs: bool,
    /// Whether more operations may wait than were counted.
    has_more_operations: bool,
    /// The number of failing events that were read, if the store can tell.
    failing_events: Option<usize>,
    long_runs: LongRuns,
    hidden_rows: Option<HiddenRows>,
}

impl Incidents {
    /// Reads at most 200 records of each state, and 1,000 each of dead letters, jobs and events. It counts the rest.
    pub(crate) async fn of(desk: &Desk) -> Result<Self, Refused> {
        let (_, now) = desk.store.place().await?;
        let stuck = desk.store.records().stuck(STUCK).await?;
        let outbox = desk.store.outbox_depth().await?;
        let mut groups = Groups::default();
        groups.add_operations(desk, &stuck, now).await;
        groups.count_twins(desk).await;
        let urgent = || stuck.iter().filter(|it| Trouble::of(it).needs_person());
        if outbox.dead > 0 {
            groups.add_dead_letters(desk, outbox.dead, &urgent().map(|it| it.id.name()).collect(), now).await;
        }
        let jobs = desk.jobs_not_due(now).await;
        let has_more_jobs = jobs.as_ref().is_some_and(|(_, has_more)| *has_more);
        let in_state = |state| {
            let (jobs, _) = jobs.as_ref()?;
            Some(jobs.iter().filter(|it| JobState::of(it, now) == state).cloned().collect::<Vec<_>>())
        };
        groups.add_failing(desk, Trouble::FailingJob, &in_state(JobState::Failing).unwrap_or_default()).await;
        let events = if outbox.waiting > 0 { failing_events(desk).await } else { Some(Vec::new()) };
        groups.add_failing(desk, Trouble::FailingEvent, events.as_deref().unwrap_or_default()).await;

        let last_runs: Vec<_> = urgent().map(|it| now - it.stuck_for).collect();
        Ok(Self {
            states: groups.largest(),
            names: groups.names,
            now,
            abandoned: stuck.len() - last_runs.len(),
            unchecked: groups.unchecked,
            last_runs,
            retries: Retries::of(desk).await,
            outbox,
            scheduled: in_state(JobState::Scheduled).map(|jobs| jobs.len()),
            has_more_jobs,
            has_more_operations: stuck.len() >= STUCK as usize,
            failing_events: events.map(|events| events.len()),
            long_runs: LongRuns::of(desk, now).await,
            hidden_rows: HiddenRows::of(desk).await,
        })
    }

    /// Returns the heading of a state, such as `12 in doubt`. `spell` writes the number.
    pub(crate) fn heading(
        &self,
        state: Trouble,
        incidents: &[Incident],
        spell: fn(&usize) -> String,
    ) -> String {
        let count = incidents.iter().map(|it| it.count).sum();
        let is_partial = match state {
            Trouble::InDoubt | Trouble::Stopped | Trouble::Blocked => false,
            Trouble::Dead => self.outbox.dead >= MAX_DEPTH,
            Trouble::Abandoned => self.unchecked > 0,
            Trouble::FailingJob => self.has_more_jobs,
            Trouble::FailingEvent => self.failing_events == Some(MESSAGES as usize),
        };
        let least = if is_partial { "at least " } else { "" };
        let failed = if state == Trouble::Abandoned { " after a failure" } else { "" };
        format!("{least}{} {}{failed}", spell(&count), state.words(count))
    }

    /// Whether a request has been running for so long that its call may hang.
    pub(crate) fn has_long_requests(&self) -> bool {
        self.long_runs.has_requests()
    }

    /// Whether this role certainly sees nothing of the keys or of the outbox.
    pub(crate) fn is_hidden(&self) -> bool {
        matches!(self.hidden_rows, Some(HiddenRows::All(_)))
    }

    /// Returns sentences on what was not checked and, if there is no incident, on what was.
    pub(crate) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if let Some(HiddenRows::All(cause) | HiddenRows::ByPolicy(cause)) = &self.hidden_rows {
            notes.push(cause.clone());
        } else if self.states.is_empty() && !self.has_long_requests() {
            notes.push(
                "No operation is in doubt, stopped or blocked, and there are no dead letters.".to_owned(),
            );
            let others = [
                (self.unchecked == 0).then_some("abandoned operations"),
                (self.scheduled.is_some() && !self.has_more_jobs).then_some("queued jobs"),
                self.failing_events.map(|_| "waiting events"),
            ];
            let others: Vec<_> = others.into_iter().flatten().collect();
            if let Some(retries) = self.retries.as_ref().filter(|it| it.count > 0) {
                let failed = counted(retries.count, "request has", "requests have");
                notes.push(format!(
                    "{failed} failed after a call that may have been made, and only a retry ends that."
                ));
            } else if !others.is_empty() {
                notes.push(format!("No failure was found among the {}.", others.join(", or the ")));
            }
            notes.push(
                "A request whose only call the provider refuses leaves nothing open, and is not seen here."
                    .to_owned(),
            );
        }
        notes.extend(self.long_runs.notes());
        if self.unchecked > 0 {
            let unchecked = counted(self.unchecked, "abandoned operation was", "abandoned operations were");
            notes.push(format!("{unchecked} not read or cannot be decrypted, and may have failed too."));
        }
        if self.has_more_operations {
            notes.push("More operations may wait than were counted.".to_owned());
        }
        if self.has_more_jobs {
            notes.push("Only the next jobs were read, so more may be failing.".to_owned());
        }
        notes
    }
}

/// Returns `None` if the store cannot tell, which must not hide the rest.
async fn failing_events(desk: &Desk) -> Option<Vec<StoredMessage>> {
    let events = optional(desk.store.as_search()?.failing_events(MESSAGES).await);
    events.inspect_err(|error| warn!(%error, "the failing events could not be read")).ok().flatten()
}

impl Desk {
    /// Returns the incident with this id and its first operations, unless it is over.
    pub(crate) async fn incident(
        &self,
        id: &str,
        skipped: usize,
    ) -> Result<Option<(Incident, Vec<CaseFile>)>, Refused> {
        let (_, now) = self.store.place().await?;
        let mut groups = Groups::default();
        groups.add_operations(self, &self.store.records().stuck(STUCK).await?, now).await;
        let Some(incident) = groups.take(id) else { return Ok(None) };
        let is_member =
            |it: &Stuck| Trouble::of(it) == incident.state && incident.operations.contains(&it.operation);
        let (cases, _) = self.waiting_after(is_member, skipped, READ).await?;
        Ok(Some((incident, cases)))
    }
}
