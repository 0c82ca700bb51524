//! The queued jobs: their counts and their list.

mod action;
mod actions;
pub(crate) mod dead_letters;
mod due;
mod find;
mod line;
pub(crate) mod preview;
mod scan;
mod search;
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

pub use action::JobAction;
pub use actions::JobPlan;
pub use due::DueBefore;
pub(crate) use find::Uncovered;
pub use line::JobLine;
use scan::{Scan, cursor_text, filter_of};
pub use state::JobState;

use crate::{
    Desk, Refused,
    desk::{job_names::JobNames, search_result::Found, store::optional},
    jobs::dead_letters::{LetterGroup, causes, groups},
    rough,
    text::stored_error::{ErrorFilter, job_of_topic},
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
    pub due_before: Option<DueBefore>,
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
    /// The same jobs as people see them; see [`LetterGroup::by_cause`].
    #[serde(skip)]
    pub dead_causes: Vec<LetterGroup>,
}

/// The jobs of one name.
#[derive(Debug, Default, Serialize)]
#[expect(missing_docs, reason = "the fields of `idem jobs --json`")]
pub struct JobCount {
    /// The name as its topic has it, with `_` for each space.
    pub job: String,
    /// The name as the code spells it, if a message can be read.
    pub job_name: String,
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
        let names = JobNames::read(desk, messages.iter().map(|it| (&*it.topic, it.id)).collect()).await;
        let mut counts = BTreeMap::<&str, JobCount>::new();
        for message in &messages {
            let job = job_of_topic(&message.topic).unwrap_or(&message.topic);
            let count = counts.entry(job).or_insert_with(|| JobCount {
                job: job.to_owned(),
                job_name: names.of(&message.topic).unwrap_or(job).to_owned(),
                ..JobCount::default()
            });
            *match JobState::of(message, now) {
                JobState::Scheduled => &mut count.scheduled,
                JobState::Waiting | JobState::Done => &mut count.waiting,
                JobState::Failing => &mut count.failing,
                JobState::Dead => &mut count.dead,
            } += 1;
            let age = now.duration_since(message.created_at).ok();
            count.oldest_seconds = count.oldest_seconds.max(age.map(|age| age.as_secs()));
        }
        let counts = counts.into_values().collect();
        let dead: Vec<_> = messages.into_iter().filter_map(|message| dead_letter(message, now)).collect();
        Ok(Self {
            counts,
            counts_are_partial,
            dead_groups: groups(&dead, &names),
            dead_causes: causes(&dead, &names),
        })
    }

    /// Counts the scheduled jobs with one small read, and also returns whether there may be more. Returns
    /// `None` if the store cannot tell, which must not hide the rest of an overview.
    pub async fn scheduled(desk: &Desk) -> Option<(usize, bool)> {
        let (_, now) = desk.store.place().await.ok()?;
        let (jobs, has_more) = desk.jobs_not_due(now).await?;
        Some((jobs.iter().filter(|it| JobState::of(it, now) == JobState::Scheduled).count(), has_more))
    }

    /// Returns a sentence with the names that exist, if this one is not among them.
    async fn other_names(desk: &Desk, name: Option<&str>) -> Option<String> {
        let topic = StoredMessage::topic_of_job(name?);
        let all = Self::of(desk, None).await.ok()?;
        if all.counts.is_empty() || all.counts.iter().any(|count| job_of_topic(&topic) == Some(&count.job)) {
            return None;
        }
        let names: Vec<_> = all.counts.into_iter().map(|count| count.job_name).collect();
        let which = if all.counts_are_partial { "The first queued jobs" } else { "The queued jobs" };
        Some(format!("{which} have other names: {}", names.join(", ")))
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
    ) -> Result<(Found<JobLine>, Option<String>), Refused> {
        let (_, now) = desk.store.place().await?;
        let mut errors = ErrorFilter::new(self.error.as_deref());
        let (messages, next) = self.messages(desk, &mut errors, limit, reads, now).await?;
        let Found { items, warnings } = self.with_warnings(desk, messages, &errors).await;
        Ok((Found { items: desk.job_lines(&items, now, reveal).await?, warnings }, next))
    }

    async fn with_warnings(
        &self,
        desk: &Desk,
        messages: Vec<StoredMessage>,
        errors: &ErrorFilter<'_>,
    ) -> Found<StoredMessage> {
        let mut warnings = Vec::from_iter(errors.warning());
        if messages.is_empty() {
            warnings.extend(JobCounts::other_names(desk, self.name.as_deref()).await);
        }
        Found { items: messages, warnings }
    }

    async fn messages(
        &self,
        desk: &Desk,
        errors: &mut ErrorFilter<'_>,
        limit: usize,
        reads: usize,
        now: SystemTime,
    ) -> Result<(Vec<StoredMessage>, Option<String>), Refused> {
        // The filter of errors comes last, so that it counts only the jobs that the others have kept.
        let mut is_wanted = |message: &StoredMessage| {
            self.state.is_none_or(|state| state == JobState::of(message, now))
                && self.due_before.is_none_or(|limit| limit.includes(message.created_at, now))
                && errors.keeps(&message.topic, message.error.as_deref().unwrap_or_default())
        };
        let until =
            matches!(self.state, Some(JobState::Waiting | JobState::Failing)).then(|| now + LONGEST_PAUSE);
        let mut filter = self.start(now)?;
        let mut found = Vec::new();
        loop {
            let is_dead = filter.is_dead;
            let scan = Scan { filter, most: limit - found.len(), reads, until };
            let (messages, next) = scan.run(desk, &mut is_wanted).await?;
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
