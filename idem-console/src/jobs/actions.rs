//! Retries, cancels or discards queued jobs.

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

use idem_core::{
    KeyId, KeyStatus,
    admin::{Decided, copy::StoredMessage},
    outbox::MessageId,
};

use super::{JobAction, JobCounts, JobLine, JobQuery, JobState, preview::of_jobs, scan::MOST};
use crate::{
    Desk, Refused,
    desk::search_result::Found,
    jobs::dead_letters::{FORGOTTEN_AFTER, SKIPPED, expiry_warning},
    refused::refused,
    text::stored_error::ErrorFilter,
};

/// How long a cancelled key is kept after the job's time: the default retention of a job.
const CANCELLED_FOR: Duration = Duration::from_hours(30 * 24);

/// An action that has passed its checks, and is not written yet.
#[expect(missing_debug_implementations, reason = "as for its lines")]
pub struct JobPlan {
    action: JobAction,
    now: SystemTime,
    /// The jobs that the action will change.
    pub jobs: Vec<JobLine>,
    /// A sentence for each job that the action leaves as it is.
    pub problems: Vec<String>,
    /// The numbers of the jobs by name and cause, with their times.
    pub preview: Vec<String>,
    /// What the search for the jobs has not seen, or the log cannot take. Unlike a problem, it changes no exit code.
    pub warnings: Vec<String>,
}

impl JobPlan {
    /// Checks the action for the job that a text names, among all jobs with this `name` if one is given.
    /// `progress` is told how many jobs a long search has read.
    ///
    /// # Errors
    /// `NotFound`. `Decision` if it names several jobs, or the action is not possible. `Store`.
    pub async fn for_one(
        desk: &Desk,
        action: JobAction,
        text: &str,
        name: Option<&str>,
        mut progress: impl FnMut(usize) + Send,
    ) -> Result<Self, Refused> {
        let (_, now) = desk.store.place().await?;
        let mut found = desk.jobs_to_change(text, name, now, &mut progress).await?;
        if found.items.is_empty() {
            found.warnings.extend(JobCounts::other_names(desk, name).await);
            found.logged();
            return Err(Refused::NotFound(text.to_owned()));
        }
        let plan = Self::of(desk, action, found, now, true).await?;
        match (plan.jobs.is_empty(), plan.problems.first()) {
            (true, Some(problem)) => refused(problem),
            (true, None) => Err(Refused::NotFound(text.to_owned())),
            (false, _) => Ok(plan),
        }
    }

    /// Checks the action for the first 10,000 jobs of a list. A retry takes only the failing and dead ones. The others
    /// need a state, so that nobody ends next month's jobs by mistake.
    ///
    /// # Errors
    /// As for [`JobQuery::list`].
    pub async fn for_all(desk: &Desk, action: JobAction, query: &JobQuery) -> Result<Self, Refused> {
        let (_, now) = desk.store.place().await?;
        let states = match (action, query.state) {
            (JobAction::Retry, None) => vec![JobState::Dead, JobState::Failing],
            (JobAction::Cancel | JobAction::Discard, None) => {
                return refused("say with --state which of these jobs you mean, since this cannot be undone");
            }
            (_, Some(state)) => vec![state],
        };
        let mut messages = Vec::new();
        let mut has_more = false;
        let mut errors = ErrorFilter::new(query.error.as_deref());
        for state in states {
            let query = JobQuery { state: Some(state), ..query.clone() };
            let (found, next) = query.messages(desk, &mut errors, MOST, usize::MAX, now).await?;
            messages.extend(found);
            has_more |= next.is_some();
        }
        let more = has_more.then(|| format!("More jobs may match: these are the first {}", messages.len()));
        let found = query.with_warnings(desk, messages, &errors).await;
        let mut plan = Self::of(desk, action, found, now, false).await?;
        plan.problems.extend(more);
        Ok(plan)
    }

    async fn of(
        desk: &Desk,
        action: JobAction,
        found: Found<StoredMessage>,
        now: SystemTime,
        is_one: bool,
    ) -> Result<Self, Refused> {
        let lines = desk.job_lines(&found.items, now, false).await?;
        if is_one && lines.windows(2).any(|pair| matches!(pair, [a, b] if a.record != b.record)) {
            let ids: Vec<_> = lines.iter().map(|line| format!("{} ({})", line.id, line.job)).collect();
            return refused(format!("several jobs match; name one by its message: {}", ids.join(", ")));
        }
        let mut plan = Self {
            action,
            now,
            jobs: Vec::new(),
            problems: Vec::new(),
            preview: Vec::new(),
            warnings: found.warnings,
        };
        for line in lines {
            let is_old =
                line.dead_at.is_some_and(|at| now.duration_since(at).is_ok_and(|it| it > FORGOTTEN_AFTER));
            if action == JobAction::Retry && !is_one && is_old && !line.has_record {
                plan.problems.push(format!("{} {SKIPPED}", line.label()));
                continue;
            }
            match obstacle(action, &line) {
                Some(why) => plan.problems.push(format!("{} {why}", line.label())),
                None => plan.jobs.push(line),
            }
        }
        plan.warnings.extend(desk.warning_of_log().await);
        plan.preview = of_jobs(&plan.jobs).into_iter().map(|same| same.sentence).collect();
        Ok(plan)
    }

    /// The verb of the action.
    pub(crate) const fn verb(&self) -> &'static str {
        match self.action {
            JobAction::Retry => "Retry",
            JobAction::Cancel => "Cancel",
            JobAction::Discard => "Discard",
        }
    }

    /// Asks whether to write the action.
    pub fn question(&self) -> String {
        match &*self.jobs {
            [only] => format!("{} the job {} ({})?", self.verb(), only.label(), only.job),
            jobs => {
                let states: BTreeSet<_> = jobs.iter().map(|line| line.state.name()).collect();
                format!("{} {} {} jobs?", self.verb(), jobs.len(), Vec::from_iter(states).join(" or "))
            }
        }
    }

    /// Says what the action means.
    pub fn words(&self) -> String {
        let oldest = self.jobs.iter().filter_map(|line| line.dead_at).min();
        let dead_for = oldest.and_then(|at| self.now.duration_since(at).ok()).unwrap_or_default();
        match self.action {
            JobAction::Retry => format!("A relay tries the job again, and counts its tries anew{}", expiry_warning(dead_for)),
            JobAction::Cancel => "The key is cancelled until 30 days after the job's time, and the message is deleted. \
                This cannot be undone: the job runs again only under a new key, and it queues no successor"
                .to_owned(),
            JobAction::Discard => "The message is deleted, and no relay runs it. Its key is not cancelled, so the worker \
                still finishes an open operation. If you only lack the keyring, a relay can read the job: use the \
                keyring, and cancel it"
                .to_owned(),
        }
    }

    /// Writes the action, and returns the ids of the messages that it has changed. It adds a problem for each of the
    /// others, and tries no more after a failure of the store.
    pub async fn apply(&mut self, desk: &Desk, decided: &Decided) -> Vec<String> {
        let mut changed = Vec::new();
        for (done, line) in self.jobs.iter().enumerate() {
            match self.change(desk, line).await {
                Ok(()) => {
                    self.log(desk, line, decided).await;
                    changed.push(line.id.clone());
                }
                Err(Refused::Decision(why)) => self.problems.push(format!("{} {why}", line.label())),
                Err(error) => {
                    let left = self.jobs.len() - done;
                    self.problems.push(format!("{}: {error}. Jobs that are left: {left}", line.label()));
                    break;
                }
            }
        }
        changed
    }

    async fn log(&self, desk: &Desk, line: &JobLine, decided: &Decided) {
        let (store, mut entry) = (desk.store.records(), line.log_entry(self.action, decided));
        if let Some(id) = &line.record {
            // A cancellation has just written the record.
            entry.operation = store.find(id).await.ok().flatten().map(|record| record.operation);
        }
        entry.write(store).await;
    }

    async fn change(&self, desk: &Desk, line: &JobLine) -> Result<(), Refused> {
        let ids: &[MessageId] = &[line.message];
        let changed = match (self.action, &line.record) {
            (JobAction::Retry, _) if line.dead_at.is_some() => desk.store.retry_dead_letters(ids).await?,
            (JobAction::Retry, _) => desk.store.retry_messages(ids).await?,
            (JobAction::Cancel, Some(id)) => {
                let delay = line.starts_at.duration_since(self.now).unwrap_or_default();
                let status = desk.store.records().cancel_key(id, CANCELLED_FOR + delay).await?;
                if status != KeyStatus::Cancelled {
                    return refused(not_cancelled(id, &status));
                }
                // A relay may have ended the message meanwhile.
                desk.store.discard_messages(ids).await?;
                return Ok(());
            }
            (JobAction::Discard, Some(_)) => desk.store.discard_dead_letters(ids).await?,
            (JobAction::Cancel | JobAction::Discard, None) => desk.store.discard_messages(ids).await?,
        };
        if changed == 0 { refused("has changed since you saw it") } else { Ok(()) }
    }
}

/// Says why the action is not possible, as the rest of a sentence that begins with the job.
fn obstacle(action: JobAction, line: &JobLine) -> Option<String> {
    match (action, &line.record, line.state) {
        (_, _, JobState::Done) => Some("is done".to_owned()),
        (
            JobAction::Retry | JobAction::Cancel,
            Some(id),
            JobState::Scheduled | JobState::Waiting | JobState::Failing,
        ) if line.is_in_doubt => Some(format!(
            "is in doubt, so nothing was changed. Look its call up at the provider, and settle it as `idem show {}` says",
            id.name()
        )),
        (JobAction::Retry, Some(id), _) if line.is_stopped => Some(format!(
            "is stopped, so no relay runs it, and nothing was changed. Lift the stop with `idem retry {}`, or on the page of \
             its operation",
            id.name()
        )),
        (JobAction::Retry, _, JobState::Failing | JobState::Dead)
        | (JobAction::Discard, None, _)
        | (JobAction::Discard, _, JobState::Dead) => None,
        (JobAction::Retry, _, state) => Some(format!("is {state}, and has not failed")),
        (JobAction::Discard, Some(_), _) => Some("can be read and is not dead, so cancel it".to_owned()),
        (JobAction::Cancel, None, _) => {
            let why = line.unreadable.as_deref().unwrap_or_default();
            Some(format!("cannot be cancelled, because {why}. If no relay can read it either, discard it"))
        }
        (JobAction::Cancel, Some(id), _) => {
            (!line.can_be_cancelled()).then(|| not_cancelled(id, &line.status))
        }
    }
}

fn not_cancelled(id: &KeyId, status: &KeyStatus) -> String {
    if matches!(status, KeyStatus::Done(_) | KeyStatus::Expired) {
        return "has ended, so nothing was changed".to_owned();
    }
    format!(
        "has begun and may have done something, so nothing was changed. Look at `idem show {}`, and end an open \
         operation with `idem answer`. One that has failed is retried until it is dead, and can then be discarded",
        id.name()
    )
}
