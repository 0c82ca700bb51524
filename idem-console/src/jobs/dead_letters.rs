//! The dead letters of the outbox.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use idem_core::{
    Policy,
    admin::{Decided, LogEntry},
    outbox::{DeadLetter, MessageId},
    store::__private::is_unsupported,
};
use serde::Serialize;
use uuid::Uuid;

use super::{JobAction, JobLine};
use crate::{
    Desk, Refused,
    desk::{job_names::JobNames, search_result::Found},
    rough,
    text::{
        error_pattern::Pattern,
        stored_error::{Cause, ErrorFilter, job_of_topic},
    },
};

/// How many dead letters are grouped at most.
pub(crate) const LETTERS: u32 = 10_000;
/// How many messages one statement changes, so that the relay can work meanwhile.
const CHANGED: usize = 500;

/// Dead letters with the same topic and error. Digits in errors are `#`. The error of a job is without its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Letters {
    /// The topic.
    pub topic: String,
    /// The error.
    pub error: String,
    /// The seconds since the first of them died.
    pub oldest_seconds: u64,
    /// The messages, the oldest first.
    pub ids: Vec<String>,
}

impl Letters {
    /// The time since the first of them died, for people.
    pub fn oldest(&self) -> String {
        rough(Duration::from_secs(self.oldest_seconds))
    }
}

/// Dead letters with the same topic and error, and the names of their jobs.
#[derive(Clone, Debug, Serialize)]
#[expect(missing_docs, reason = "the fields of `idem outbox --json`")]
pub struct LetterGroup {
    #[serde(flatten)]
    pub letters: Letters,
    pub names: Vec<String>,
    /// The name of their job, if they are jobs.
    pub job_name: Option<String>,
}

impl LetterGroup {
    /// Groups the oldest 10,000 dead letters by topic and error, the largest group first. Only errors that contain
    /// `error` count, with or without their numbers. For a job, `error` is compared with the cause, and with the whole
    /// name of its operation.
    ///
    /// # Errors
    /// `Store`.
    pub async fn all(desk: &Desk, topic: Option<&str>, error: &str) -> Result<Found<Self>, Refused> {
        Self::read(desk, topic, error, groups).await
    }

    /// Groups the same letters as incidents are grouped, for people. `--error` need not accept their `error`.
    ///
    /// # Errors
    /// `Store`.
    pub async fn by_cause(desk: &Desk, topic: Option<&str>, error: &str) -> Result<Found<Self>, Refused> {
        Self::read(desk, topic, error, causes).await
    }

    async fn read(
        desk: &Desk,
        topic: Option<&str>,
        error: &str,
        group: fn(&[DeadLetter], &JobNames) -> Vec<Self>,
    ) -> Result<Found<Self>, Refused> {
        let mut letters = desk.store.dead_letters(LETTERS).await?;
        let mut warnings = Vec::new();
        if letters.len() >= LETTERS as usize {
            warnings.push(format!("There may be more dead letters: only the oldest {LETTERS} were read"));
        }
        let mut errors = ErrorFilter::new(Some(error));
        letters
            .retain(|it| topic.is_none_or(|topic| topic == it.topic) && errors.keeps(&it.topic, &it.error));
        warnings.extend(errors.warning());
        let names = JobNames::read(desk, letters.iter().map(|it| (&*it.topic, it.id.uuid())).collect()).await;
        Ok(Found { items: group(&letters, &names), warnings })
    }

    /// Returns the name of their job, if they are jobs.
    pub fn job(&self) -> Option<&str> {
        self.job_name.as_deref()
    }

    /// Returns the sentences that precede a retry of these groups, each after a full stop.
    pub fn retry_warning(groups: &[Self]) -> String {
        let ages =
            groups.iter().filter(|group| group.job().is_some()).map(|group| group.letters.oldest_seconds);
        expiry_warning(Duration::from_secs(ages.max().unwrap_or(0)))
    }
}

/// Groups dead letters by topic, and by their error without its digits.
pub(crate) fn groups(letters: &[DeadLetter], job_names: &JobNames) -> Vec<LetterGroup> {
    group_by(letters, job_names, |it| Pattern::exactly(&Cause::read(&it.topic, &it.error).grouped()))
}

/// Groups dead letters by topic and cause, as incidents are grouped.
pub(crate) fn causes(letters: &[DeadLetter], job_names: &JobNames) -> Vec<LetterGroup> {
    group_by(letters, job_names, |it| Cause::read(&it.topic, &it.error).pattern())
}

/// The largest group comes first.
fn group_by(
    letters: &[DeadLetter],
    job_names: &JobNames,
    pattern_of: fn(&DeadLetter) -> Pattern,
) -> Vec<LetterGroup> {
    let mut groups = BTreeMap::<_, (Pattern, LetterGroup)>::new();
    for letter in letters {
        let cause = Cause::read(&letter.topic, &letter.error);
        let pattern = pattern_of(letter);
        let (common, group) = groups.entry((&letter.topic, pattern.key())).or_insert_with(|| {
            let letters = Letters {
                topic: letter.topic.clone(),
                error: String::new(),
                oldest_seconds: 0,
                ids: Vec::new(),
            };
            let job_name = job_names.of(&letter.topic).map(ToOwned::to_owned);
            (pattern.clone(), LetterGroup { letters, names: Vec::new(), job_name })
        });
        common.join(&pattern);
        group.letters.oldest_seconds = group.letters.oldest_seconds.max(letter.dead_for.as_secs());
        group.letters.ids.push(letter.id.to_string());
        group.names.extend(cause.name.map(ToOwned::to_owned));
    }
    let with_error = |(common, mut group): (Pattern, LetterGroup)| {
        group.letters.error = common.text();
        group
    };
    let mut groups: Vec<_> = groups.into_values().map(with_error).collect();
    groups.sort_by_key(|group| Reverse(group.letters.ids.len()));
    groups
}

/// After so long, a key without a record may have been paid in another way and have expired.
pub(super) const FORGOTTEN_AFTER: Duration = Policy::RETENTION;
pub(super) const SKIPPED: &str = "was skipped, because it has been dead for more than 30 days and its key has no \
    record, so it may pay again. Look at your own rows, and retry it by its id";

/// The shortest retention that a job is likely to have.
const SHORT_RETENTION: Duration = Duration::from_hours(24);

/// A job's key is kept for a time that only its code knows. It had not ended when its message died, so that time
/// began later. Returns nothing, or sentences that each follow a full stop.
pub(crate) fn expiry_warning(dead_for: Duration) -> String {
    if dead_for < SHORT_RETENTION {
        return String::new();
    }
    format!(
        ". Warning: a job has been dead for {}. If it was finished in another way and its key has expired since, which \
         takes 30 days by default, it runs and may pay again. Look at your own rows first",
        rough(dead_for)
    )
}

impl Desk {
    /// Publishes dead letters again, logs that, and returns how many. Another person may have sent some of them
    /// meanwhile.
    ///
    /// It skips and logs a job that has been dead for more than 30 days and whose key has no record, since that
    /// may pay again. `idem jobs retry` and the job's page in the console retry such a job by its id.
    ///
    /// # Errors
    /// `Decision` if an id is no UUID. `Store`.
    pub async fn retry(&self, ids: &[String], decided: &Decided) -> Result<u64, Refused> {
        let mut ids = message_ids(ids)?;
        let (chosen, mut letters): (HashSet<_>, _) =
            (ids.iter().copied().collect(), self.store.dead_letters(LETTERS).await?);
        letters.retain(|letter| chosen.contains(&letter.id));
        let forgotten = self.forgotten(&letters).await?;
        for id in &forgotten {
            tracing::warn!(message_id = %id, "a job {SKIPPED}");
        }
        ids.retain(|id| !forgotten.contains(id));
        self.change_letters(JobAction::Retry, &ids, decided).await
    }

    /// Writes an entry to the log for each message, so that the timeline of its operation has it.
    async fn change_letters(
        &self,
        action: JobAction,
        ids: &[MessageId],
        decided: &Decided,
    ) -> Result<u64, Refused> {
        let letters = self.store.dead_letters(LETTERS).await?;
        let is_cut_short = letters.len() >= LETTERS as usize;
        let letters: HashMap<_, _> = letters.iter().map(|it| (it.id, it)).collect();
        let ids: Vec<_> = ids.iter().copied().filter(|id| is_cut_short || letters.contains_key(id)).collect();
        let mut all = 0;
        for ids in ids.chunks(CHANGED) {
            let known: Vec<_> = ids.iter().filter_map(|id| letters.get(id).copied()).collect();
            // A discarded job can no longer be read. Only the log needs its name, so a failure stops nothing.
            let jobs = self.jobs_among(&known).await.unwrap_or_default();
            let changed = if action == JobAction::Retry {
                self.store.retry_dead_letters(ids).await?
            } else {
                self.store.discard_dead_letters(ids).await?
            };
            let entry = |id: &MessageId| {
                let mut entry = match jobs.get(id) {
                    Some(job) => job.log_entry(action, decided),
                    None => log_entry(*id, letters.get(id).copied(), action, decided),
                };
                // A store tells only how many it has changed.
                if changed < ids.len() as u64 {
                    entry.subject += ", unless somebody else was first";
                }
                entry
            };
            if changed > 0 {
                LogEntry::write_all(&ids.iter().map(entry).collect::<Vec<_>>(), self.store.records()).await;
            }
            all += changed;
        }
        Ok(all)
    }

    /// Returns the old jobs among these dead letters, except those whose key is seen to have a record.
    pub(super) async fn forgotten(&self, letters: &[DeadLetter]) -> Result<HashSet<MessageId>, Refused> {
        let old =
            letters.iter().filter(|it| it.dead_for > FORGOTTEN_AFTER && job_of_topic(&it.topic).is_some());
        let old: Vec<_> = old.collect();
        let lines = self.jobs_among(&old).await?;
        let has_record = |id: &MessageId| lines.get(id).is_some_and(|line| line.has_record);
        Ok(old.iter().map(|it| it.id).filter(|id| !has_record(id)).collect())
    }

    /// Reads the jobs among these dead letters with their records, if the store can.
    async fn jobs_among(&self, letters: &[&DeadLetter]) -> Result<HashMap<MessageId, JobLine>, Refused> {
        let jobs = letters.iter().filter(|it| job_of_topic(&it.topic).is_some());
        let ids: Vec<_> = jobs.map(|it| it.id.uuid()).collect();
        if ids.is_empty() {
            return Ok(HashMap::new());
        }
        let (_, now) = self.store.place().await?;
        match self.lines_with_records(&ids, now, false).await {
            Err(Refused::Store(error)) if is_unsupported(&error) => Ok(HashMap::new()),
            lines => Ok(lines?.into_iter().map(|line| (line.message, line)).collect()),
        }
    }

    /// Deletes dead letters, logs that, and returns how many.
    ///
    /// # Errors
    /// `Decision` if an id is no UUID. `Store`.
    pub async fn discard(&self, ids: &[String], decided: &Decided) -> Result<u64, Refused> {
        self.change_letters(JobAction::Discard, &message_ids(ids)?, decided).await
    }
}

fn log_entry(id: MessageId, letter: Option<&DeadLetter>, action: JobAction, decided: &Decided) -> LogEntry {
    let what = match letter.map(|it| (job_of_topic(&it.topic), &it.topic)) {
        Some((Some(job), _)) => format!("the job {job}"),
        Some((None, topic)) => format!("the event {topic}"),
        None => "a dead letter".to_owned(),
    };
    let mut entry = LogEntry::new(action.participle(), format!("{what} (message {id})"), decided.clone());
    entry.operation = letter.and_then(|it| it.operation);
    entry
}

fn message_ids(ids: &[String]) -> Result<Vec<MessageId>, Refused> {
    let parse = |id: &String| match Uuid::parse_str(id) {
        Ok(id) => Ok(id.into()),
        Err(_) => Err(Refused::Decision(format!("{id} is not the id of a message"))),
    };
    ids.iter().map(parse).collect()
}
