//! The flags of the commands for queued jobs and dead letters.

use clap::{
    Args,
    builder::{PossibleValuesParser, TypedValueParser},
};
use idem_console::__command::{DueBefore, JobAction, JobQuery, JobState};

use super::deciding::{Ask, Signature};

#[derive(Args)]
pub(crate) struct Jobs {
    /// `retry` a failing or dead job; `cancel` one that has done nothing; `discard` one that is dead or cannot be read
    #[arg(value_parser = job_action())]
    pub(crate) action: Option<JobAction>,
    /// One job: its name in the list, the id of its message, or its whole key. A name or a key is looked
    /// for among the first jobs. Once a key is found there, all jobs are searched, and a second match is
    /// refused
    #[arg(conflicts_with_all = ["state", "error", "due_before", "cursor"])]
    pub(crate) job: Option<String>,
    /// Only the jobs that the code calls so, such as `payout`; with one job, it searches all of that name
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) name: Option<String>,
    /// Only jobs in this state
    #[arg(long, value_parser = job_state())]
    pub(crate) state: Option<JobState>,
    /// Only jobs whose own cause contains this text, with its numbers or with `#` for each. Letter case does
    /// not count, and `code 3` does not match `code 35`. A job's whole name in the list matches too, and so does its
    /// whole error with the advice before the cause
    #[arg(long)]
    pub(crate) error: Option<String>,
    /// Only jobs whose own time is before this one, whenever their next try is; without a delay, that is when
    /// they were queued. Give a span from now such as `2d`, or a date or a time with its zone, such as
    /// `2027-03-01Z` or `2027-03-01T09:30+01:00`
    #[arg(long, value_name = "TIME")]
    pub(crate) due_before: Option<DueBefore>,
    /// The most jobs in the list
    #[arg(long, default_value = "50", conflicts_with = "action", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) limit: u32,
    /// Go on where an earlier list with the same filters has stopped
    #[arg(long, conflicts_with = "action")]
    pub(crate) cursor: Option<String>,
    /// Also print keys and inputs
    #[arg(long, conflicts_with = "action")]
    pub(crate) reveal: bool,
    #[command(flatten)]
    pub(crate) signature: Signature,
    #[command(flatten)]
    pub(crate) ask: Ask,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Action {
    /// Send them again
    Retry,
    /// Delete them, so that later messages of their order keys can be sent
    Discard,
}

#[derive(Debug, Args)]
pub(crate) struct Which {
    /// Only messages of this topic
    ///
    /// A topic that begins with `idem.job.` holds queued jobs. Such a job is a dead letter if it has failed 20
    /// times and has no open operation, or if its key was used with a different input. Pass its name in the list
    /// to `idem show`. A retry within the key's retention does nothing twice.
    #[arg(long)]
    pub(crate) topic: Option<String>,
    /// Only messages whose own error contains this text, with its numbers or with `#` for each. Letter case does
    /// not count, and `code 3` does not match `code 35`. A job's whole name matches too
    #[arg(long, default_value = "")]
    pub(crate) error: String,
    /// Only so many messages
    #[arg(long)]
    pub(crate) limit: Option<usize>,
    #[command(flatten)]
    pub(crate) signature: Signature,
    #[command(flatten)]
    pub(crate) ask: Ask,
}

fn job_action() -> impl TypedValueParser<Value = JobAction> {
    PossibleValuesParser::new(["retry", "cancel", "discard"]).map(|name| match &*name {
        "retry" => JobAction::Retry,
        "cancel" => JobAction::Cancel,
        _ => JobAction::Discard,
    })
}

fn job_state() -> impl TypedValueParser<Value = JobState> {
    PossibleValuesParser::new(JobQuery::STATES).try_map(|name| name.parse::<JobState>())
}
