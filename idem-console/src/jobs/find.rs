//! Finds queued jobs, which may have no record yet.

use std::time::SystemTime;

use idem_core::{KeyId, admin::copy::StoredMessage};
use tracing::warn;
use uuid::Uuid;

use super::{
    JobLine,
    scan::MOST,
    search::{BYTES, JobSearch, Progress},
};
use crate::{
    CaseFile, Desk, Refused,
    desk::{job_names::job_of_record, search_result::Found, states::Badge, store::optional},
    search::{gap::Gap, terms::whole},
    text::{sanitize::bare, stored_error::job_of_topic},
};

/// The most messages that a text finds.
const FOUND: usize = 100;

/// The queued jobs of one name that a stop does not cover.
#[derive(Debug, Default)]
pub(crate) struct Uncovered {
    pub(crate) count: usize,
    pub(crate) is_partial: bool,
    /// The name of a job that has the same topic, but is spelled differently.
    pub(crate) other_name: Option<String>,
}

impl JobLine {
    /// Finds the jobs that a text names: the id of a message, the name of an operation, or a whole key. For
    /// the last two, it reads only the first jobs. A store that cannot list jobs has none.
    ///
    /// # Errors
    /// `Store`.
    pub async fn find(desk: &Desk, text: &str, reveal: bool) -> Result<Found<Self>, Refused> {
        Ok(desk.find_jobs(text, JobSearch::exact(text), reveal).await?.worded())
    }

    /// Finds the queued jobs that belong beside the operations of a search, also by one part of their key. If
    /// the text names an operation, only the message of a failed job is looked for. A failure hides no
    /// operation, and becomes a warning.
    pub async fn beside(desk: &Desk, text: &str, cases: &[CaseFile]) -> Found<Self, Gap> {
        if text.trim().contains('\n') {
            return Found::default();
        }
        let found = match cases.iter().find(|case| case.is_named_in(text)) {
            Some(case) if case.is_failed_job() => desk.queued_job_of(case).await,
            Some(_) => return Found::default(),
            None => desk.find_jobs(text, JobSearch::with_parts(text), false).await,
        };
        let mut found = found.unwrap_or_else(|error| {
            warn!(%error, "the queued jobs could not be searched");
            Found { items: Vec::new(), warnings: vec![Gap::JobsFailed(error.to_string())] }
        });
        found.items.retain(|line| !line.has_ended);
        found
    }

    /// Reads those of these messages that still exist.
    pub(crate) async fn with_ids(desk: &Desk, ids: &[Uuid]) -> Result<Found<Self>, Refused> {
        let (_, now) = desk.store.place().await?;
        Ok(Found { items: desk.lines_with_records(ids, now, false).await?, warnings: Vec::new() })
    }
}

impl<W> Found<JobLine, W> {
    /// Returns the state of an operation for people. The key of a job is free between two tries, so only its
    /// message tells that the job goes on.
    pub fn state_of(&self, case: &CaseFile) -> Badge {
        let queued = self.items.iter().find(|line| line.name == Some(case.name()));
        queued.filter(|_| case.is_failed_job()).map_or(case.state_name(), |line| line.words)
    }
}

impl Desk {
    async fn find_jobs(
        &self,
        text: &str,
        mut search: JobSearch,
        reveal: bool,
    ) -> Result<Found<JobLine, Gap>, Refused> {
        let (_, now) = self.store.place().await?;
        let mut found = self.job_by_id(text).await?;
        if found.items.is_empty() {
            search.read_first(self, None, now).await?;
            found = search.finish();
        }
        self.first_lines(found, now, reveal).await
    }

    async fn queued_job_of(&self, case: &CaseFile) -> Result<Found<JobLine, Gap>, Refused> {
        let id = &case.record.id;
        let mut search = JobSearch::exact(&id.name());
        search.read_first(self, job_of_record(id), case.now).await?;
        let mut found = self.first_lines(search.finish(), case.now, false).await?;
        found.items.retain(|line| line.record.as_ref().is_none_or(|record| record == id));
        Ok(found)
    }

    async fn first_lines(
        &self,
        found: Found<StoredMessage, Gap>,
        now: SystemTime,
        reveal: bool,
    ) -> Result<Found<JobLine, Gap>, Refused> {
        let Found { mut items, mut warnings } = found;
        if items.len() > FOUND {
            items.truncate(FOUND);
            warnings.push(Gap::MoreJobs(FOUND));
        }
        Ok(Found { items: self.job_lines(&items, now, reveal).await?, warnings })
    }

    async fn job_by_id(&self, text: &str) -> Result<Found<StoredMessage, Gap>, Refused> {
        let mut found = Found::default();
        if let Ok(id) = Uuid::try_parse(bare(&whole(text))) {
            found.items = optional(self.store.find_messages(&[id]).await)?.unwrap_or_default();
            found.items.retain(|message| job_of_topic(&message.topic).is_some());
        }
        Ok(found)
    }

    /// Finds the messages for an action. With the name of a `job`, it reads all messages of that name.
    /// Otherwise it reads the first jobs, and all of them once it has found a key, since jobs of different
    /// names often share one.
    pub(super) async fn jobs_to_change(
        &self,
        text: &str,
        job: Option<&str>,
        now: SystemTime,
        progress: Progress<'_>,
    ) -> Result<Found<StoredMessage>, Refused> {
        let by_id = self.job_by_id(text).await?;
        if !by_id.items.is_empty() {
            return Ok(by_id.worded());
        }
        let mut search = JobSearch::exact(text);
        if job.is_none() {
            search.read_first(self, None, now).await?;
        }
        if job.is_some() || search.may_be_ambiguous() {
            search.read_all(self, job, progress).await?;
        }
        Ok(search.finish().worded())
    }

    /// Counts the jobs of this name that are not dead, except for those with these keys.
    pub(crate) async fn count_other_jobs(&self, name: &str, except: &[KeyId]) -> Result<Uncovered, Refused> {
        let (_, now) = self.store.place().await?;
        let (mut messages, has_more) =
            optional(self.first_jobs(Some(name), MOST, now).await)?.unwrap_or_default();
        messages.retain(|message| message.dead_at.is_none());
        let mut uncovered = Uncovered::default();
        let visit = |_: &StoredMessage, id: Option<KeyId>| {
            if let Some(other) = id.as_ref().and_then(job_of_record).filter(|job| *job != name) {
                uncovered.other_name = Some(other.to_owned());
            }
            uncovered.count += usize::from(id.is_none_or(|id| !except.contains(&id)));
        };
        let is_complete = self.visit_keys(&messages, BYTES, visit).await?;
        Ok(Uncovered { is_partial: has_more || !is_complete, ..uncovered })
    }
}
