//! One incident, and the words for it.

use std::{
    collections::HashSet,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    time::SystemTime,
};

use idem_core::{
    admin::{Notes, Stuck},
    store::OperationId,
};

use super::pattern;
use crate::{
    Case,
    desk::case::failure,
    lists::operations::LONGEST_CAUSE,
    text::{
        format::{clipped, counted},
        stored_error::{Cause, for_people, without_advice},
    },
    utc,
};

/// How many references an incident keeps.
const REFERENCES: usize = 3;
/// The most characters of a reference.
const LONGEST_REFERENCE: usize = 60;

/// What is wrong with a piece of work, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Trouble {
    InDoubt,
    Stopped,
    Blocked,
    Dead,
    Failing,
}

/// Pieces of work with the same state, route or job, and cause.
/// It has no `Debug`, because references and causes must not reach a log.
#[derive(Clone)]
pub(crate) struct Incident {
    /// Names it in an address, where its cause must not stand.
    pub(crate) id: String,
    pub(crate) state: Trouble,
    /// The route, job or topic, if it is known.
    pub(crate) subject: Option<String>,
    reason: Reason,
    /// The number of operations or messages.
    pub(crate) count: usize,
    pub(crate) since: SystemTime,
    pub(crate) operations: HashSet<OperationId>,
    /// The references of its first operations.
    pub(crate) references: Vec<(OperationId, String)>,
}

/// Why the work of an incident waits.
#[derive(Clone)]
pub(super) enum Reason {
    /// `text` is that of all its work, or else the `pattern` that they have in common.
    Recorded {
        pattern: String,
        text: String,
    },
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
}

impl Work {
    pub(super) const fn message(since: SystemTime) -> Self {
        Self { count: 1, since, operation: None, reference: None }
    }
}

impl Trouble {
    pub(super) fn of(stuck: &Stuck) -> Option<Self> {
        if stuck.in_doubt {
            Some(Self::InDoubt)
        } else if stuck.is_stopped() {
            Some(Self::Stopped)
        } else {
            stuck.is_blocked().then_some(Self::Blocked)
        }
    }

    /// The words that follow a count.
    pub(crate) const fn words(self, count: usize) -> &'static str {
        match (self, count) {
            (Self::InDoubt, _) => "in doubt",
            (Self::Stopped, _) => "stopped",
            (Self::Blocked, _) => "blocked",
            (Self::Dead, 1) => "dead letter",
            (Self::Dead, _) => "dead letters",
            (Self::Failing, 1) => "failing job",
            (Self::Failing, _) => "failing jobs",
        }
    }
}

impl Reason {
    pub(super) fn of(state: Trouble, case: &Case) -> Self {
        if case.is_sealed("journal") {
            return Self::Encrypted;
        }
        let notes = Notes::of(&case.record);
        let stop = notes.order().filter(|_| state == Trouble::Stopped && notes.is_held());
        let Some(text) = stop.map(ToOwned::to_owned).or_else(|| failure(&notes)) else {
            return Self::NoneRecorded;
        };
        let effects: Vec<_> = case.effects().into_iter().map(|effect| effect.name).collect();
        Self::Recorded { pattern: pattern::of(&without_advice(&text), &effects), text: for_people(&text) }
    }

    pub(super) fn of_message(cause: &Cause<'_>, pattern: String) -> Self {
        match cause.text {
            "" => Self::NoneRecorded,
            _ if cause.is_encrypted() => Self::Encrypted,
            text => Self::Recorded { pattern, text: text.to_owned() },
        }
    }
}

impl Incident {
    pub(super) fn new(state: Trouble, subject: Option<String>, reason: Reason, since: SystemTime) -> Self {
        let mut hasher = DefaultHasher::new();
        (state, &subject, std::mem::discriminant(&reason)).hash(&mut hasher);
        if let Reason::Recorded { pattern, .. } = &reason {
            pattern.hash(&mut hasher);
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
        }
    }

    /// Adds work that by itself would have been the incident `alone`.
    pub(super) fn add(&mut self, alone: &Self, work: Work) {
        if let (Reason::Recorded { pattern, text }, Reason::Recorded { text: other, .. }) =
            (&mut self.reason, &alone.reason)
            && text != other
        {
            text.clone_from(pattern);
        }
        self.count += work.count;
        self.since = self.since.min(work.since);
        self.operations.extend(work.operation);
        if let (Some(operation), Some(reference)) = (work.operation, work.reference)
            && self.references.len() < REFERENCES
        {
            self.references.push((operation, clipped(&reference, LONGEST_REFERENCE)));
        }
    }

    pub(super) fn rest(others: &[Self]) -> Option<Self> {
        let oldest = others.iter().min_by_key(|it| it.since)?;
        let mut rest = Self::new(oldest.state, None, Reason::Others(others.len()), oldest.since);
        rest.count = others.iter().map(|it| it.count).sum();
        Some(rest)
    }

    pub(crate) const fn is_rest(&self) -> bool {
        matches!(self.reason, Reason::Others(_))
    }

    /// The cause for people. A `#` stands for a number or an id that differs among the work.
    pub(crate) fn cause(&self) -> String {
        match &self.reason {
            Reason::Recorded { text, .. } => clipped(text, LONGEST_CAUSE),
            Reason::NoneRecorded => "none recorded".to_owned(),
            Reason::Encrypted => "encrypted".to_owned(),
            Reason::NotRead => "cause not read".to_owned(),
            Reason::Others(count) => counted(*count, "smaller incident", "smaller incidents"),
        }
    }

    /// The time of its oldest work in UTC, with the date unless that is today's.
    pub(crate) fn since(&self, now: SystemTime) -> String {
        let (since, now) = (utc(&self.since), utc(&now));
        let start = if since.get(..10) == now.get(..10) { 11 } else { 0 };
        since.get(start..16).unwrap_or_default().replace('T', " ")
    }

    /// What a person does about it. For a doubt it never depends on the error, which proves no outcome.
    pub(crate) const fn advice(&self) -> &'static str {
        match (self.state, &self.reason) {
            (Trouble::Dead | Trouble::Failing, Reason::Encrypted) => "Read the cause in the service's log.",
            (_, Reason::Encrypted) => "Give the console the keyring of your service.",
            (Trouble::InDoubt, _) => "Upload the provider's export, or look each call up.",
            (Trouble::Stopped, _) => "Let the worker retry, or end each with a response.",
            (Trouble::Blocked, _) => "Remove the cause, and the next retry finishes the work.",
            (Trouble::Dead, _) => "Remove the cause, and then retry or discard them.",
            (Trouble::Failing, _) => "A relay tries again, so act only if the cause lasts.",
        }
    }
}
