//! Groups stuck operations and failing messages into incidents.
//!
//! Suppose a provider is down, and 150 charges get stuck with the same error. The operator needs to see one
//! problem, and not 150. So the console reads the cause from each record. Work with the same state, the same
//! route, job or topic, and the same pattern of error forms one *incident*.
//!
//! An outage may leave thousands of records, so `READ` and `MESSAGES` limit the reads. Work whose cause was
//! not read is still counted.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, HashSet},
    time::SystemTime,
};

use idem_core::{
    admin::{Stuck, copy::StoredMessage},
    error::StoreErrorKind,
    store::__private::SEALED,
};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::{
    incident::{Incident, Reason, Tally, Work},
    trouble::Trouble,
};
use crate::{
    CaseFile, Desk,
    desk::{PATIENCE, job_names::JobNames},
    lists::operations::reference,
    text::{
        escape::route_words,
        stored_error::{Cause, job_of_topic},
    },
};

/// For how many operations of each state the record is read.
pub(super) const READ: usize = 200;
/// How many dead letters are read, and how many failing events.
pub(super) const MESSAGES: u32 = 1000;
/// For how many half-done operations the same request is looked for under another key.
const COMPARED: usize = 20;
/// The most incidents that are shown for one state. If there are more, the last stands for the rest.
const SHOWN: usize = 6;

#[derive(Default)]
pub(super) struct Groups {
    /// The incidents so far, by their state and id.
    incidents: BTreeMap<Trouble, BTreeMap<String, Incident>>,
    /// The names of the operations in them. An open job has a message too, which must not count again.
    pub(super) names: HashSet<String>,
    /// The abandoned operations of which it is unknown whether they have failed.
    pub(super) unchecked: usize,
    /// The first half-done operations, each with the state and the id of its incident.
    half_done: Vec<(Trouble, String, CaseFile)>,
}

impl Groups {
    /// Returns the id of the incident.
    fn add(&mut self, state: Trouble, subject: Option<String>, reason: Reason, work: Work) -> String {
        let new = Incident::new(state, subject, reason, work.since);
        let all = self.incidents.entry(state).or_default();
        all.entry(new.id.clone()).or_insert_with(|| new.clone()).add(&new, work);
        new.id
    }

    pub(super) async fn add_operations(&mut self, desk: &Desk, stuck: &[Stuck], now: SystemTime) {
        let mut reads = HashMap::<_, usize>::new();
        let mut has_failed = false;
        for it in in_turns(stuck) {
            let read = reads.entry(Trouble::of(it)).or_default();
            *read += 1;
            if *read > READ || has_failed {
                self.add_operation(it, None, now);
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
            self.add_operation(it, desk.cases_at(now, Vec::from_iter(record)).pop(), now);
        }
    }

    /// `case` is missing if the record was not read.
    fn add_operation(&mut self, stuck: &Stuck, case: Option<CaseFile>, now: SystemTime) {
        let state = Trouble::of(stuck);
        let reason = case.as_ref().map_or(Reason::NotRead, |case| Reason::of(state, case));
        // A kill or a deploy leaves no failure, and the worker finishes such an operation soon.
        if state == Trouble::Abandoned && !matches!(reason, Reason::Recorded(_)) {
            self.unchecked += usize::from(!matches!(reason, Reason::NoneRecorded));
            return;
        }
        self.names.insert(stuck.id.name());
        let mut work = Work { operation: Some(stuck.operation), ..Work::of(1, now - stuck.stuck_for) };
        let Some(case) = case else {
            let route = stuck.route.as_deref().map(|route| route.trim_prefix(SEALED));
            self.add(state, route.map(route_words), reason, work);
            return;
        };
        // A retry moves the end of the lease, which would make an old outage look fresh.
        work.since = work.since.min(case.record.created_at);
        work.reference = reference(&case);
        work.tally = Tally::of(&case);
        let is_half_done = matches!(state, Trouble::Stopped | Trouble::Blocked | Trouble::Abandoned)
            && work.tally.with_effect > 0;
        let id = self.add(state, case.record.route().as_deref().map(route_words), reason, work);
        // Two jobs with one input are no twins.
        if is_half_done && !case.is_job() && self.half_done.len() < COMPARED {
            self.half_done.push((state, id, case));
        }
    }

    /// Counts the half-done operations whose customer has tried again under a new key, and may have paid twice.
    pub(super) async fn count_twins(&mut self, desk: &Desk) {
        let deadline = Instant::now() + PATIENCE;
        for (state, id, case) in &self.half_done {
            // The count is a lower bound anyway.
            let Ok(Ok((twins, _))) = timeout_at(deadline, desk.near_twins(case)).await else { return };
            if let Some(incident) = self.incidents.get_mut(state).and_then(|all| all.get_mut(id)) {
                incident.tally.twins.extend((!twins.is_empty()).then(|| case.name()));
            }
        }
    }

    /// `urgent` has the names of the operations that need a person. Only these stand for their dead letters.
    pub(super) async fn add_dead_letters(
        &mut self,
        desk: &Desk,
        all: u64,
        urgent: &HashSet<String>,
        now: SystemTime,
    ) {
        let letters = desk.store.dead_letters(MESSAGES).await.unwrap_or_else(|error| {
            warn!(%error, "the dead letters could not be read");
            Vec::new()
        });
        let names = JobNames::read(desk, letters.iter().map(|it| (&*it.topic, it.id.uuid())).collect()).await;
        let mut since = now;
        for letter in &letters {
            since = now - letter.dead_for;
            let cause = Cause::read(&letter.topic, &letter.error);
            if !cause.name.is_some_and(|name| urgent.contains(name)) {
                self.add_message(Trouble::Dead, &letter.topic, &names, &cause, since);
            }
        }
        let count = usize::try_from(all).unwrap_or(usize::MAX).saturating_sub(letters.len());
        if count > 0 {
            self.add(Trouble::Dead, None, Reason::NotRead, Work::of(count, since));
        }
    }

    /// Takes jobs or events whose last try has failed.
    pub(super) async fn add_failing(&mut self, desk: &Desk, state: Trouble, messages: &[StoredMessage]) {
        let names = JobNames::read(desk, messages.iter().map(|it| (&*it.topic, it.id)).collect()).await;
        for message in messages {
            let cause = Cause::read(&message.topic, message.error.as_deref().unwrap_or_default());
            if !cause.name.is_some_and(|name| self.names.contains(name)) {
                self.add_message(state, &message.topic, &names, &cause, message.created_at);
            }
        }
    }

    fn add_message(
        &mut self,
        state: Trouble,
        topic: &str,
        names: &JobNames,
        cause: &Cause<'_>,
        since: SystemTime,
    ) {
        let job = names.of(topic).or(job_of_topic(topic));
        let subject = job.map_or_else(|| format!("event {topic}"), |job| format!("job {job}"));
        let mut work = Work::of(1, since);
        work.tally.is_job = job.is_some();
        self.add(state, Some(subject), Reason::of_message(cause), work);
    }

    pub(super) fn take(self, id: &str) -> Option<Incident> {
        let merged = self.largest().into_iter().flat_map(|(_, all)| all).filter(Incident::is_rest);
        self.incidents.into_values().flat_map(BTreeMap::into_values).chain(merged).find(|it| it.id == id)
    }

    /// Returns the states that have incidents, the most urgent first, each with its largest incident first.
    pub(super) fn largest(&self) -> Vec<(Trouble, Vec<Incident>)> {
        self.incidents.iter().map(|(state, all)| (*state, largest(all.values().cloned().collect()))).collect()
    }
}

/// Returns the operations in the order of reading. The routes take turns, so that the outage of one does not use
/// up all reads. Of the abandoned ones the newest come first, because old ones may never be finished.
fn in_turns(stuck: &[Stuck]) -> Vec<&Stuck> {
    let (urgent, abandoned): (Vec<_>, Vec<_>) = stuck.iter().partition(|it| Trouble::of(it).needs_person());
    let mut turns = HashMap::<_, usize>::new();
    let mut all = Vec::new();
    for it in urgent.into_iter().chain(abandoned.into_iter().rev()) {
        let turn = turns.entry((Trouble::of(it), &it.route)).or_default();
        *turn += 1;
        all.push((*turn, it));
    }
    all.sort_by_key(|(turn, _)| *turn);
    all.into_iter().map(|(_, it)| it).collect()
}

/// Keeps the largest incidents, and joins the others into one.
fn largest(mut all: Vec<Incident>) -> Vec<Incident> {
    all.sort_by_key(|it| (Reverse(it.count), it.since));
    if all.len() > SHOWN {
        let rest = all.split_off(SHOWN - 1);
        all.extend(Incident::rest(&rest));
    }
    all
}
