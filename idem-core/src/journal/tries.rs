//! What a journal notes about the worker's tries, so that their limits hold over all processes.

use serde::{Deserialize, Serialize};

use super::{Journal, Open, entry::is_default};
use crate::verdict::{BLOCKED_FROM_ROUND, Bound, MAX_DEATHS, MAX_ROUNDS};

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Tries {
    /// A worker adds its run before the work starts, and takes it off when the work has returned.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) deaths: u32,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) rounds: u32,
    /// The tries in which something other than the work has responded. The result of a run does not reset
    /// them, since another process may still lead to a plain handler.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) misses: u32,
    /// The last run of a job by a relay or a worker has returned. Each takes this back before it resumes the job.
    #[serde(rename = "returned", skip_serializing_if = "is_default")]
    pub(crate) has_returned: bool,
    /// A worker has met a bound. Any later run or decision takes this back, and the next worker judges anew.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) left: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) order: Option<Order>,
}

/// The last time that somebody has stopped the operation, or has let the worker try again.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Order {
    pub(crate) stop: bool,
    /// Who, and why.
    pub(crate) text: String,
    /// Seconds since 1970 by the store's clock, from which the age of the request counts anew.
    pub(crate) at: u64,
}

impl Tries {
    pub(crate) fn is_stopped(&self) -> bool {
        self.order.as_ref().is_some_and(|order| order.stop)
    }

    /// An order begins the counts anew.
    pub(crate) fn after(&self, order: Order) -> Self {
        Self { order: Some(order), has_returned: self.has_returned, ..Self::default() }
    }

    pub(super) fn progress(&mut self) {
        (self.deaths, self.rounds) = (0, 0);
    }

    /// Counts a miss, and returns whether the operation is now stopped.
    pub(crate) fn miss(&mut self, most: u32) -> bool {
        self.misses += 1;
        if self.misses >= most {
            self.order = Some(Order { stop: true, text: "stopped by the worker".to_owned(), at: 0 });
        }
        self.is_stopped()
    }
}

impl Journal {
    /// Notes that a reconciliation has found that none of the open effects happened. `error` is the last one.
    pub(crate) fn count_round(&mut self, error: Option<String>) {
        self.tries.rounds += 1;
        self.error = error;
        if self.tries.rounds >= BLOCKED_FROM_ROUND {
            self.failure =
                Some(self.error.take().unwrap_or_else(|| "a call fails again and again".to_owned()));
        }
    }

    /// Leaves the operation to a person, and returns the cause.
    pub(crate) fn leave(&mut self, bound: Bound) -> String {
        let why = match bound {
            Bound::Stopped => "an operator has stopped it".to_owned(),
            Bound::Deaths => format!(
                "{MAX_DEATHS} of its runs died without a new result; the request may kill its process, or the store was away"
            ),
            Bound::Rounds => {
                format!("a call has failed at least {MAX_ROUNDS} times, and each time it did not happen")
            }
            Bound::Age => {
                "the request is older than `Worker::max_age`, so it begins no first call".to_owned()
            }
        };
        let earlier = self.error.as_ref().filter(|error| !error.starts_with(LEFT));
        let cause =
            format!("{LEFT}{why}{}", earlier.map(|it| format!("; last error: {it}")).unwrap_or_default());
        self.tries.left = true;
        self.failure.insert(cause).clone()
    }

    /// Returns the name for a checkpoint that adds no entry. Without the keyring, an operator sees only this name.
    pub(crate) fn last_name(&self) -> String {
        self.recorded().last().map_or("settled", |(name, _)| name).to_owned()
    }

    /// Forbids a repeat of the open effects, whatever the record says about their window.
    pub(crate) fn forbid_repeats(&mut self) {
        for entry in &mut self.effects {
            entry.was_keyed |= entry.open == Some(Open::Keyed);
            entry.open = entry.open.and(Some(Open::Never));
        }
    }
}

const LEFT: &str = "the worker has given up, because ";
