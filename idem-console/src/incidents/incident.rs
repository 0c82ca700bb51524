//! One incident, and what its pieces of work have in common.

use std::{
    collections::HashSet,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    time::SystemTime,
};

use idem_core::{admin::Notes, store::OperationId};

use super::trouble::Trouble;
use crate::{
    CaseFile,
    desk::{
        call_state::{self, CallState},
        case::failure,
    },
    text::{
        error_pattern::Pattern,
        format::clipped,
        stored_error::{Cause, without_advice},
    },
};

/// How many references an incident keeps.
const REFERENCES: usize = 3;
/// The most characters of a reference.
const LONGEST_REFERENCE: usize = 60;
/// How many effects an incident names.
pub(super) const EFFECTS: usize = 3;

/// Pieces of work with the same state, route or job, and cause.
/// It has no `Debug`, because references and causes must not reach a log.
#[derive(Clone)]
pub(crate) struct Incident {
    /// Names it in an address, where its cause must not stand.
    pub(crate) id: String,
    pub(crate) state: Trouble,
    /// The route, job or topic, if it is known.
    pub(crate) subject: Option<String>,
    pub(super) reason: Reason,
    /// The number of operations or messages.
    pub(crate) count: usize,
    pub(crate) since: SystemTime,
    pub(crate) operations: HashSet<OperationId>,
    /// The references of its first operations.
    pub(crate) references: Vec<(OperationId, String)>,
    pub(super) tally: Tally,
}

/// What the work of an incident has begun, and who can finish it.
#[derive(Clone, Default)]
pub(super) struct Tally {
    /// The calls that may have happened, and the operations that have any.
    pub(super) open_calls: usize,
    pub(super) with_open_call: usize,
    /// The operations that have recorded a call or a step.
    pub(super) with_effect: usize,
    /// The names of the open effects, and of those with a result. Each list ends one after [`EFFECTS`].
    pub(super) open_effects: Vec<String>,
    pub(super) finished_effects: Vec<String>,
    /// The operations that no worker can finish.
    pub(super) without_request: usize,
    /// The names of the operations that are known to have come again under another key.
    pub(super) twins: Vec<String>,
    pub(super) is_job: bool,
}

/// Why the work of an incident waits.
#[derive(Clone)]
pub(super) enum Reason {
    Recorded(Pattern),
    NoneRecorded,
    Encrypted,
    NotRead,
    /// So many smaller incidents together.
    Others(usize),
}

/// What is added to an incident.
pub(super) struct Work {
    pub(super) count: usize,
    pub(super) since: SystemTime,
    pub(super) operation: Option<OperationId>,
    pub(super) reference: Option<String>,
    pub(super) tally: Tally,
}

impl Work {
    pub(super) fn of(count: usize, since: SystemTime) -> Self {
        Self { count, since, operation: None, reference: None, tally: Tally::default() }
    }
}

impl Tally {
    pub(super) fn of(case: &CaseFile) -> Self {
        let all = case.calls();
        let (open, mut finished) =
            (call_state::named(&all, CallState::is_open), call_state::named(&all, CallState::has_result));
        // The last ones are named, in the order of their start.
        let named = finished.len().min(EFFECTS);
        finished.rotate_right(named);
        Self {
            open_calls: open.len(),
            with_open_call: usize::from(!open.is_empty()),
            with_effect: usize::from(!open.is_empty() || !finished.is_empty()),
            open_effects: open,
            finished_effects: finished,
            without_request: usize::from(case.record.request.is_none()),
            twins: Vec::new(),
            is_job: case.is_job(),
        }
    }

    fn add(&mut self, other: Self) {
        self.open_calls += other.open_calls;
        self.with_open_call += other.with_open_call;
        self.with_effect += other.with_effect;
        add_names(&mut self.open_effects, other.open_effects);
        add_names(&mut self.finished_effects, other.finished_effects);
        self.without_request += other.without_request;
        self.is_job |= other.is_job;
    }
}

/// Keeps one name more than is shown, which tells that there are others.
fn add_names(names: &mut Vec<String>, more: impl IntoIterator<Item = String>) {
    for name in more {
        if names.len() <= EFFECTS && !names.contains(&name) {
            names.push(name);
        }
    }
}

impl Reason {
    pub(super) fn of(state: Trouble, case: &CaseFile) -> Self {
        if case.is_sealed("journal") {
            return Self::Encrypted;
        }
        let notes = Notes::of(&case.record);
        let stop = notes.order().filter(|_| state == Trouble::Stopped && notes.is_held());
        let Some(text) = stop.map(ToOwned::to_owned).or_else(|| failure(&notes)) else {
            return Self::NoneRecorded;
        };
        let effects: Vec<_> = case.effects().into_iter().map(|effect| effect.name).collect();
        Self::Recorded(Pattern::of(&without_advice(&text), &effects))
    }

    pub(super) fn of_message(cause: &Cause<'_>) -> Self {
        match cause.text {
            "" => Self::NoneRecorded,
            _ if cause.is_encrypted() => Self::Encrypted,
            _ => Self::Recorded(cause.pattern()),
        }
    }
}

impl Incident {
    pub(super) fn new(state: Trouble, subject: Option<String>, reason: Reason, since: SystemTime) -> Self {
        let mut hasher = DefaultHasher::new();
        (state, &subject, std::mem::discriminant(&reason)).hash(&mut hasher);
        if let Reason::Recorded(pattern) = &reason {
            pattern.key().hash(&mut hasher);
        }
        Self {
            id: format!("{:016x}", hasher.finish()),
            state,
            subject,
            reason,
            count: 0,
            since,
            operations: HashSet::new(),
            references: Vec::new(),
            tally: Tally::default(),
        }
    }

    /// Adds work that by itself would have been the incident `alone`.
    pub(super) fn add(&mut self, alone: &Self, work: Work) {
        if let (Reason::Recorded(pattern), Reason::Recorded(other)) = (&mut self.reason, &alone.reason) {
            pattern.join(other);
        }
        self.count += work.count;
        self.since = self.since.min(work.since);
        self.operations.extend(work.operation);
        self.tally.add(work.tally);
        if let (Some(operation), Some(reference)) = (work.operation, work.reference)
            && self.references.len() < REFERENCES
        {
            self.references.push((operation, clipped(&reference, LONGEST_REFERENCE)));
        }
    }

    pub(super) fn rest(others: &[Self]) -> Option<Self> {
        let oldest = others.iter().min_by_key(|it| it.since)?;
        let mut rest = Self::new(oldest.state, None, Reason::Others(others.len()), oldest.since);
        for other in others {
            rest.count += other.count;
            rest.operations.extend(&other.operations);
            rest.tally.add(other.tally.clone());
        }
        Some(rest)
    }

    pub(crate) const fn is_rest(&self) -> bool {
        matches!(self.reason, Reason::Others(_))
    }
}
