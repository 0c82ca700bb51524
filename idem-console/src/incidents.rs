//! Groups the work that has gone wrong into incidents: a state, a route or job, and a cause.

mod incident;
mod pattern;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, HashSet},
    time::SystemTime,
};

use idem_core::{
    admin::{Stuck, copy::StoredMessage},
    error::StoreErrorKind,
    outbox::Depth,
};
use tracing::warn;

pub(crate) use incident::{Incident, Trouble};
use incident::{Reason, Work};

use crate::{
    Case, Desk, Refused,
    desk::{STUCK, job_names::JobNames},
    jobs::JobState,
    lists::operations::reference,
    text::{
        escape::route_words,
        stored_error::{Cause, job_of_topic},
    },
};

/// For how many operations of each state the record is read.
pub(crate) const READ: usize = 200;
/// How many dead letters are read.
const LETTERS: u32 = 1000;
/// The most incidents that are shown for one state. If there are more, the last stands for the rest.
const SHOWN: usize = 6;

/// All incidents, and what else waits.
/// It has no `Debug`, because references and causes must not reach a log.
pub(crate) struct Incidents {
    /// The states that have any, the most urgent first, each with its largest incident first.
    pub(crate) states: Vec<(Trouble, Vec<Incident>)>,
    /// The time of the store.
    pub(crate) now: SystemTime,
    /// When each operation that needs a person has last run.
    pub(crate) last_runs: Vec<SystemTime>,
    /// The operations that wait only for the worker or their client.
    pub(crate) abandoned: usize,
    pub(crate) outbox: Depth,
    /// The number of scheduled jobs, if the store can tell.
    pub(crate) scheduled: Option<usize>,
    /// Whether more jobs may be scheduled or failing than were read.
    pub(crate) has_more_jobs: bool,
    /// Whether more operations may wait than were counted.
    pub(crate) has_more_operations: bool,
}

/// The incidents so far, by their state and id.
#[derive(Default)]
struct Groups(BTreeMap<Trouble, BTreeMap<String, Incident>>);

impl Incidents {
    /// Reads at most 200 records of each state, 1,000 dead letters and 1,000 jobs, and counts the rest.
    pub(crate) async fn of(desk: &Desk) -> Result<Self, Refused> {
        let (_, now) = desk.store.place().await?;
        let stuck = desk.store.records().stuck(STUCK).await?;
        let outbox = desk.store.outbox_depth().await?;
        let mut groups = Groups::default();
        groups.add_operations(desk, &stuck, now).await;
        // An open job has a failing message too, and only its operation counts.
        let open: HashSet<_> = stuck.iter().map(|it| it.id.name()).collect();
        let urgent = || stuck.iter().filter(|it| Trouble::of(it).is_some());
        if outbox.dead > 0 {
            // A dead letter needs a person, so it is left out only if its operation has a card.
            groups.add_dead_letters(desk, outbox.dead, &urgent().map(|it| it.id.name()).collect(), now).await;
        }
        let jobs = desk.jobs_not_due(now).await;
        let (messages, has_more_jobs) = jobs.as_ref().map_or((&[][..], false), |(all, more)| (all, *more));
        groups.add_failing_jobs(desk, messages, &open, now).await;

        let scheduled = messages.iter().filter(|it| JobState::of(it, now) == JobState::Scheduled).count();
        let last_runs: Vec<_> = urgent().map(|it| now - it.stuck_for).collect();
        Ok(Self {
            states: groups.0.into_iter().map(|(state, all)| (state, largest(all))).collect(),
            now,
            abandoned: stuck.len() - last_runs.len(),
            last_runs,
            outbox,
            scheduled: jobs.is_some().then_some(scheduled),
            has_more_jobs,
            has_more_operations: stuck.len() >= STUCK as usize,
        })
    }

    pub(crate) fn needs_person(&self) -> bool {
        self.states.iter().any(|(state, _)| *state != Trouble::Failing)
    }
}

/// Returns a row for each incident, the most urgent first: its size and state, its route or job (`-` if that
/// is unknown), the time of its oldest work, and its cause.
///
/// # Errors
/// `Store`.
pub async fn incident_rows(desk: &Desk) -> Result<Vec<[String; 4]>, Refused> {
    let incidents = Incidents::of(desk).await?;
    let mut rows = Vec::new();
    for (state, all) in &incidents.states {
        rows.extend(all.iter().map(|it| {
            let what = format!("{} {}", it.count, state.words(it.count));
            let subject = it.subject.clone().unwrap_or_else(|| "-".to_owned());
            [what, subject, it.since(incidents.now), it.cause()]
        }));
    }
    Ok(rows)
}

impl Desk {
    /// Returns the incident with this id and its first operations, unless it is over.
    pub(crate) async fn incident(&self, id: &str) -> Result<Option<(Incident, Vec<Case>)>, Refused> {
        let (_, now) = self.store.place().await?;
        let mut groups = Groups::default();
        groups.add_operations(self, &self.store.records().stuck(STUCK).await?, now).await;
        let Some(incident) = groups.0.into_values().find_map(|mut all| all.remove(id)) else {
            return Ok(None);
        };
        let is_member = |it: &Stuck| {
            Trouble::of(it) == Some(incident.state) && incident.operations.contains(&it.operation)
        };
        let (cases, _) = self.waiting(is_member, READ).await?;
        Ok(Some((incident, cases)))
    }
}

impl Groups {
    fn add(&mut self, state: Trouble, subject: Option<String>, reason: Reason, work: Work) {
        let new = Incident::new(state, subject, reason, work.since);
        let all = self.0.entry(state).or_default();
        all.entry(new.id.clone()).or_insert_with(|| new.clone()).add(&new, work);
    }

    async fn add_operations(&mut self, desk: &Desk, stuck: &[Stuck], now: SystemTime) {
        let mut reads = HashMap::<_, usize>::new();
        let mut has_failed = false;
        for (state, it) in in_turns(stuck) {
            let since = now - it.stuck_for;
            let mut work = Work { count: 1, since, operation: Some(it.operation), reference: None };
            let route = it.route.as_deref().map(|route| route.strip_prefix("idem:sealed ").unwrap_or(route));
            let read = reads.entry(state).or_default();
            *read += 1;
            if *read > READ || has_failed {
                self.add(state, route.map(route_words), Reason::NotRead, work);
                continue;
            }
            let record = match desk.store.records().find(&it.id).await {
                // A damaged record must not hide the others.
                Err(error) if error.kind() == StoreErrorKind::Corrupt => None,
                // The counts are worth showing, and each further read might wait for its timeout.
                Err(error) => {
                    warn!(%error, "the causes could not be read");
                    has_failed = true;
                    None
                }
                Ok(found) => found.filter(|record| record.operation == it.operation),
            };
            let Some(case) = desk.cases_at(now, Vec::from_iter(record)).pop() else {
                self.add(state, route.map(route_words), Reason::NotRead, work);
                continue;
            };
            // A retry moves the end of the lease, which would make an old outage look fresh.
            work.since = since.min(case.record.created_at);
            work.reference = reference(&case);
            self.add(state, case.record.route().as_deref().map(route_words), Reason::of(state, &case), work);
        }
    }

    async fn add_dead_letters(&mut self, desk: &Desk, all: u64, open: &HashSet<String>, now: SystemTime) {
        let letters = desk.store.dead_letters(LETTERS).await.unwrap_or_else(|error| {
            warn!(%error, "the dead letters could not be read");
            Vec::new()
        });
        let names = JobNames::read(desk, letters.iter().map(|it| (&*it.topic, it.id.uuid())).collect()).await;
        let mut since = now;
        for letter in &letters {
            since = now - letter.dead_for;
            let cause = Cause::read(&letter.topic, &letter.error);
            if !cause.name.is_some_and(|name| open.contains(name)) {
                let reason = Reason::of_message(&cause, cause.grouped());
                self.add(Trouble::Dead, Some(subject(&letter.topic, &names)), reason, Work::message(since));
            }
        }
        let count = usize::try_from(all).unwrap_or(usize::MAX).saturating_sub(letters.len());
        if count > 0 {
            self.add(Trouble::Dead, None, Reason::NotRead, Work { count, ..Work::message(since) });
        }
    }

    async fn add_failing_jobs(
        &mut self,
        desk: &Desk,
        messages: &[StoredMessage],
        open: &HashSet<String>,
        now: SystemTime,
    ) {
        let failing = || messages.iter().filter(|it| JobState::of(it, now) == JobState::Failing);
        let names = JobNames::read(desk, failing().map(|it| (&*it.topic, it.id)).collect()).await;
        for message in failing() {
            let cause = Cause::read(&message.topic, message.error.as_deref().unwrap_or_default());
            if !cause.name.is_some_and(|name| open.contains(name)) {
                let reason = Reason::of_message(&cause, pattern::of(cause.text, &[]));
                let work = Work::message(message.created_at);
                self.add(Trouble::Failing, Some(subject(&message.topic, &names)), reason, work);
            }
        }
    }
}

/// Returns the operations that need a person. The routes take turns, so that the outage of one does not use up
/// all reads.
fn in_turns(stuck: &[Stuck]) -> Vec<(Trouble, &Stuck)> {
    let mut turns = HashMap::<_, usize>::new();
    let mut all = Vec::new();
    for it in stuck {
        let Some(state) = Trouble::of(it) else { continue };
        let turn = turns.entry((state, &it.route)).or_default();
        *turn += 1;
        all.push((*turn, state, it));
    }
    all.sort_by_key(|(turn, ..)| *turn);
    all.into_iter().map(|(_, state, it)| (state, it)).collect()
}

fn subject(topic: &str, names: &JobNames) -> String {
    match names.of(topic).or(job_of_topic(topic)) {
        Some(job) => format!("job {job}"),
        None => format!("event {topic}"),
    }
}

/// Keeps the largest incidents, and joins the others into one.
fn largest(all: BTreeMap<String, Incident>) -> Vec<Incident> {
    let mut all: Vec<_> = all.into_values().collect();
    all.sort_by_key(|it| (Reverse(it.count), it.since));
    if all.len() > SHOWN {
        let rest = all.split_off(SHOWN - 1);
        all.extend(Incident::rest(&rest));
    }
    all
}
