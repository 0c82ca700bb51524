//! The queued jobs: their counts and their list.

mod actions;
mod find;
mod line;
mod scan;
mod state;

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use idem_core::{
    admin::{JobFilter, copy::StoredMessage},
    error::Invalid,
    outbox::DeadLetter,
};
use serde::Serialize;

pub use actions::{JobAction, JobPlan};
pub use line::JobLine;
use scan::{Scan, cursor_text, filter_of};
pub use state::JobState;

use crate::{
    Desk, Refused,
    cause::{Cause, job_of_topic},
    letters::{LetterGroup, groups},
    rough,
    store::optional,
};

/// The most jobs that are counted in each part of the queue; see [`Desk::first_jobs`].
const COUNTED: usize = 5_000;

/// A relay holds or pauses a message for at most so long. A message that is due later is scheduled.
const LONGEST_PAUSE: Duration = Duration::from_hours(1);

/// The filters of a list of jobs.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the options of `idem jobs`")]
pub struct JobQuery {
    pub name: Option<String>,
    pub state: Option<JobState>,
    pub error: Option<String>,
    pub cursor: Option<String>,
}

/// How many jobs there are of each name.
#[derive(Debug, Serialize)]
#[expect(missing_docs, reason = "the fields of `idem jobs --json`")]
pub struct JobCounts {
    pub counts: Vec<JobCount>,
    /// Not all messages were read, so there may be more jobs and more names.
    pub counts_are_partial: bool,
    pub dead_groups: Vec<LetterGroup>,
}

/// The jobs of one name.
#[derive(Debug, Default, Serialize)]
#[expect(missing_docs, reason = "the fields of `idem jobs --json`")]
pub struct JobCount {
    pub job: String,
    pub scheduled: u64,
    pub waiting: u64,
    pub failing: u64,
    pub dead: u64,
    /// The seconds since the time of the oldest job that is not scheduled.
    pub oldest_seconds: Option<u64>,
}

impl JobCount {
    /// The age of the oldest job, for people.
    pub fn oldest(&self) -> Option<String> {
        self.oldest_seconds.map(|seconds| rough(Duration::from_secs(seconds)))
    }
}

impl JobCounts {
    /// Counts the first messages of each state, of all jobs or of one name.
    ///
    /// # Errors
    /// `Store`, also if it cannot list jobs.
    pub async fn of(desk: &Desk, name: Option<&str>) -> Result<Self, Refused> {
        let (_, now) = desk.store.place().await?;
        let (messages, counts_are_partial) = desk.first_jobs(name, COUNTED, now).await?;
        let mut counts = BTreeMap::<&str, JobCount>::new();
        for message in &messages {
            let count = counts.entry(job_of_topic(&message.topic).unwrap_or(&message.topic)).or_default();
            *match JobState::of(message, now) {
                JobState::Scheduled => &mut count.scheduled,
                JobState::Waiting | JobState::Done => &mut count.waiting,
                JobState::Failing => &mut count.failing,
                JobState::Dead => &mut count.dead,
            } += 1;
            let age = now.duration_since(message.created_at).ok();
            count.oldest_seconds = count.oldest_seconds.max(age.map(|age| age.as_secs()));
        }
        let counts =
            counts.into_iter().map(|(job, count)| JobCount { job: job.to_owned(), ..count }).collect();
        let dead_groups = groups(messages.into_iter().filter_map(|message| dead_letter(message, now)));
        Ok(Self { counts, counts_are_partial, dead_groups })
    }
}

pub(crate) fn dead_letter(message: StoredMessage, now: SystemTime) -> Option<DeadLetter> {
    Some(DeadLetter {
        dead_for: now.duration_since(message.dead_at?).unwrap_or_default(),
        id: message.id.into(),
        topic: message.topic,
        operation: message.operation,
        tries: message.tries.unsigned_abs(),
        error: message.error.unwrap_or_default(),
    })
}

impl JobQuery {
    /// The names of the states.
    pub const STATES: [&str; 4] = ["scheduled", "waiting", "failing", "dead"];

    /// Lists the dead jobs, and then the others by their next try. Also returns the cursor of the next page. It stops
    /// early after so many `reads` of the store.
    ///
    /// # Errors
    /// `Decision` for a filter that cannot be read. `Store`, also if it cannot list jobs.
    pub async fn list(
        &self,
        desk: &Desk,
        limit: usize,
        reads: usize,
        reveal: bool,
    ) -> Result<(Vec<JobLine>, Option<String>), Refused> {
        let (_, now) = desk.store.place().await?;
        let (messages, next) = self.messages(desk, limit, reads, now).await?;
        Ok((desk.job_lines(&messages, now, reveal).await?, next))
    }

    async fn messages(
        &self,
        desk: &Desk,
        limit: usize,
        reads: usize,
        now: SystemTime,
    ) -> Result<(Vec<StoredMessage>, Option<String>), Refused> {
        let is_wanted = |message: &StoredMessage| {
            let cause = Cause::read(&message.topic, message.error.as_deref().unwrap_or_default());
            self.state.is_none_or(|state| state == JobState::of(message, now))
                && self.error.as_ref().is_none_or(|text| cause.matches(text))
        };
        let until =
            matches!(self.state, Some(JobState::Waiting | JobState::Failing)).then(|| now + LONGEST_PAUSE);
        let mut filter = self.start(now)?;
        let mut found = Vec::new();
        loop {
            let is_dead = filter.is_dead;
            let scan = Scan { filter, most: limit - found.len(), reads, until };
            let (messages, next) = scan.run(desk, is_wanted).await?;
            found.extend(messages);
            if next.is_some() || !is_dead || self.state == Some(JobState::Dead) {
                return Ok((found, next.map(|next| cursor_text(is_dead, next))));
            }
            filter = filter_of(self.name.as_deref(), false);
        }
    }

    fn start(&self, now: SystemTime) -> Result<JobFilter, Invalid> {
        let mut filter = filter_of(self.name.as_deref(), matches!(self.state, None | Some(JobState::Dead)));
        if self.state == Some(JobState::Scheduled) {
            filter.after.0 = now;
        }
        if let Some(cursor) = &self.cursor {
            let cursor = scan::cursor(cursor).ok_or(Invalid::new("cursor", "one that a list has given"))?;
            (filter.is_dead, filter.after) = cursor;
        }
        Ok(filter)
    }
}

impl JobLine {
    /// Returns whether a job is not done so long after its time. Dead letters do not count.
    ///
    /// # Errors
    /// `Store`.
    pub async fn is_any_overdue(desk: &Desk, by: Duration) -> Result<bool, Refused> {
        let (_, now) = desk.store.place().await?;
        let is_overdue =
            |message: &StoredMessage| now.duration_since(message.created_at).is_ok_and(|age| age >= by);
        let scan = Scan {
            filter: filter_of(None, false),
            most: 1,
            reads: usize::MAX,
            until: Some(now + LONGEST_PAUSE),
        };
        let found = optional(scan.run(desk, is_overdue).await)?;
        Ok(found.is_some_and(|(messages, _)| !messages.is_empty()))
    }
}
