//! The sentences of an incident. None says that money was paid, since a result may be a decline.

use std::time::SystemTime;

use super::{
    incident::{EFFECTS, Incident, Reason, Tally},
    trouble::Trouble,
};
use crate::{
    desk::case::HANDLER,
    lists::operations::LONGEST_CAUSE,
    text::{
        escape::label,
        format::{clipped, counted},
        stored_error::for_people,
    },
    utc,
};

/// The most characters of the name of an effect.
const LONGEST_EFFECT: usize = 40;

impl Incident {
    /// The consequence, as a number and the rest of its sentence, such as 7 and `calls of refund may have happened`.
    pub(crate) fn headline(&self) -> (usize, String) {
        let Tally { open_calls, with_open_call, ref open_effects, is_job, .. } = self.tally;
        let by_count = |one, many| if self.count == 1 { one } else { many };
        let words = match (self.state, is_job) {
            (Trouble::InDoubt, _) if with_open_call == self.count && open_effects != &[HANDLER] => {
                let calls = if open_calls == 1 { "call" } else { "calls" };
                return (open_calls, format!("{calls} of {} may have happened", named(open_effects)));
            }
            (Trouble::InDoubt, _) => {
                by_count("operation may have done its work", "operations may have done their work")
            }
            (Trouble::Stopped, _) => {
                by_count("operation is left unfinished", "operations are left unfinished")
            }
            (Trouble::Blocked, _) => by_count("operation cannot finish", "operations cannot finish"),
            (Trouble::Abandoned, _) => by_count("operation has failed", "operations have failed"),
            (Trouble::Dead, _) if self.subject.is_none() => {
                by_count("message is tried no more", "messages are tried no more")
            }
            (Trouble::Dead, true) => by_count("job will not run", "jobs will not run"),
            (Trouble::Dead, false) => by_count("event will not be published", "events will not be published"),
            (Trouble::FailingJob, _) => by_count("job is not done yet", "jobs are not done yet"),
            (Trouble::FailingEvent, _) => {
                by_count("event is not published yet", "events are not published yet")
            }
        };
        (self.count, format!("{words}{}", self.progress()))
    }

    /// Says how far operations have come. A record does not tell a call from a step, but their names do.
    fn progress(&self) -> String {
        let is_half_done = matches!(self.state, Trouble::Stopped | Trouble::Blocked | Trouble::Abandoned);
        let is_read = matches!(self.reason, Reason::Recorded(_) | Reason::NoneRecorded);
        let reached = match (&self.tally.finished_effects[..], &self.tally.open_effects[..]) {
            (finished, []) => format!("a result of {}", named(finished)),
            ([], open) => format!("the start of {}", named(open)),
            (finished, open) => format!("a result of {}, and the start of {}", named(finished), named(open)),
        };
        match self.tally.with_effect {
            _ if !is_half_done => String::new(),
            0 if is_read => ", with no call recorded".to_owned(),
            0 => String::new(),
            all if all == self.count => format!(" after {reached}"),
            some => format!(", {some} of them after {reached}"),
        }
    }

    /// What else a person has to know at a glance: who can finish the work, and whether it came twice.
    pub(crate) fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if self.state == Trouble::Abandoned {
            remarks.push(match self.tally.without_request {
                0 => "the worker can finish this".to_owned(),
                all if all == self.count => "only the client can finish this".to_owned(),
                some => format!("only their clients can finish {some}, and the worker the others"),
            });
        }
        // The headline counts calls then, and the heading above it operations.
        if self.headline().0 != self.count {
            remarks.push(format!("in {}", counted(self.count, "operation", "operations")));
        }
        let twins = &self.tally.twins;
        if !twins.is_empty() {
            remarks.push(format!("at least {} came again under another key: {}", twins.len(), named(twins)));
        }
        remarks
    }

    /// The cause for people. A `#` stands for a number or an id that differs among the work.
    pub(crate) fn cause(&self) -> String {
        match &self.reason {
            Reason::Recorded(pattern) => clipped(&for_people(&pattern.text()), LONGEST_CAUSE),
            Reason::NoneRecorded => "none recorded".to_owned(),
            Reason::Encrypted => "encrypted".to_owned(),
            Reason::NotRead => "cause not read".to_owned(),
            Reason::Others(count) => counted(*count, "smaller incident", "smaller incidents"),
        }
    }

    /// The time of its oldest work in UTC, with the date unless that is today's.
    pub(crate) fn since(&self, now: SystemTime) -> String {
        let (day, minute) = day_and_minute(self.since);
        if day == day_and_minute(now).0 { minute } else { format!("{day} {minute}") }
    }

    /// What a person does about it. For a doubt it never depends on the error, which proves no outcome.
    pub(crate) const fn advice(&self) -> &'static str {
        match (self.state, &self.reason) {
            (Trouble::Dead | Trouble::FailingJob, Reason::Encrypted) => {
                "Read the cause in the service's log."
            }
            (_, Reason::Encrypted) => "Give the console the keyring of your service.",
            (Trouble::InDoubt, _) => "Upload the provider's export, or look each call up.",
            (Trouble::Stopped, _) => "Let the worker retry, or end each with a response.",
            (Trouble::Blocked, _) => "Remove the cause, and the next retry finishes the work.",
            (Trouble::Dead, _) => "Remove the cause, and then retry or discard them.",
            (Trouble::Abandoned, _) => {
                "If the cause lasts, remove it. The next retry then finishes the work."
            }
            (Trouble::FailingJob | Trouble::FailingEvent, _) => {
                "A relay tries again, so act only if the cause lasts."
            }
        }
    }
}

fn named(effects: &[String]) -> String {
    let names: Vec<_> = effects.iter().take(EFFECTS).map(|it| clipped(&label(it), LONGEST_EFFECT)).collect();
    format!("{}{}", names.join(", "), if effects.len() > EFFECTS { " and others" } else { "" })
}

/// Such as `2026-12-24` and `14:30`.
fn day_and_minute(time: SystemTime) -> (String, String) {
    let text = utc(&time);
    let (day, time) = text.split_once('T').unwrap_or_default();
    let (minute, _seconds) = time.rsplit_once(':').unwrap_or_default();
    (day.to_owned(), minute.to_owned())
}
