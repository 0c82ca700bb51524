//! Sums up the jobs and events that an action will change, so that a stranger among them stands out.
//!
//! No masking can know what a number means, so errors that differ in any way are counted apart here.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
    time::SystemTime,
};

use idem_core::outbox::DeadLetter;

use super::{
    JobAction, JobLine,
    dead_letters::{LETTERS, SKIPPED},
};
use crate::{
    Desk, Refused,
    text::{
        format::counted,
        stored_error::{Cause, job_of_topic},
    },
    utc,
};

/// The messages of one topic or job that have exactly the same error.
#[derive(Debug)]
pub struct SameError {
    /// Their number, their topic or job, and the error.
    pub sentence: String,
    /// The messages.
    pub ids: Vec<String>,
}

/// The dead letters that an action would change now.
#[derive(Debug)]
pub struct Selection {
    /// The largest group comes first.
    pub groups: Vec<SameError>,
    /// A sentence, without its full stop, for what is left out or could not be read.
    pub notes: Vec<String>,
    pub(crate) letters: Vec<DeadLetter>,
}

impl Selection {
    /// Reads those of the `chosen` messages that are still dead letters, and that the action does not skip. If the
    /// jobs among them cannot be read, it says so, since the action does not need their content.
    ///
    /// # Errors
    /// `Store`.
    pub async fn of(desk: &Desk, action: JobAction, chosen: &[String]) -> Result<Self, Refused> {
        let chosen: HashSet<_> = chosen.iter().collect();
        let mut letters = desk.store.dead_letters(LETTERS).await?;
        letters.retain(|letter| chosen.contains(&letter.id.to_string()));
        let mut notes = Vec::new();
        if action == JobAction::Retry {
            let forgotten = desk.forgotten(&letters).await?;
            let skipped: Vec<_> =
                letters.extract_if(.., |it| forgotten.contains(&it.id)).map(|it| named(&it)).collect();
            let (count, names) = (counted(skipped.len(), "job is", "jobs are"), skipped.join(", "));
            notes.extend((!skipped.is_empty()).then(|| format!("{count} left out: {names}. Each {SKIPPED}")));
        }
        let jobs: Vec<_> =
            letters.iter().filter(|it| job_of_topic(&it.topic).is_some()).map(|it| it.id.uuid()).collect();
        let lines = async { desk.message_lines(&jobs, desk.store.place().await?.1, false).await };
        let lines = lines.await.unwrap_or_else(|error| {
            notes.push(format!("The jobs could not be read: {error}"));
            Vec::new()
        });
        let read: HashSet<_> = lines.iter().map(|line| line.message).collect();
        let mut groups = of_jobs(&lines);
        groups.extend(of_letters(letters.iter().filter(|letter| !read.contains(&letter.id))));
        groups.sort_by_key(|group| Reverse(group.ids.len()));
        Ok(Self { groups, notes, letters })
    }

    /// Returns all its messages.
    pub fn ids(&self) -> Vec<String> {
        self.letters.iter().map(|letter| letter.id.to_string()).collect()
    }
}

/// Names a dead job as the service's log does, and by the id with which it is retried.
fn named(letter: &DeadLetter) -> String {
    let name = Cause::read(&letter.topic, &letter.error).name.map_or_default(|name| format!("{name}, "));
    format!("{} ({name}message {})", job_of_topic(&letter.topic).unwrap_or(&letter.topic), letter.id)
}

fn of_letters<'a>(letters: impl Iterator<Item = &'a DeadLetter>) -> Vec<SameError> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for letter in letters {
        let cause = Cause::read(&letter.topic, &letter.error).text;
        groups.entry((&*letter.topic, cause)).or_default().push(letter.id.to_string());
    }
    let same = |((topic, cause), ids): ((&str, &str), Vec<String>)| {
        let what = match job_of_topic(topic) {
            Some(job) => format!("{} of {job}", counted(ids.len(), "job", "jobs")),
            None => format!("{} of {topic}", counted(ids.len(), "event", "events")),
        };
        SameError { sentence: format!("{what}: {cause}"), ids }
    };
    groups.into_iter().map(same).collect()
}

/// Groups jobs by name and cause, the largest group first.
pub(super) fn of_jobs(lines: &[JobLine]) -> Vec<SameError> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for line in lines {
        groups.entry((&*line.job, line.cause.as_deref())).or_default().push(line);
    }
    let same = |((job, cause), lines): ((&str, Option<&str>), Vec<&JobLine>)| {
        let times = || lines.iter().map(|line| line.starts_at);
        let first = utc(&times().min().unwrap_or(SystemTime::UNIX_EPOCH));
        let last = utc(&times().max().unwrap_or(SystemTime::UNIX_EPOCH));
        let span = if first == last { first } else { format!("{first} to {last}") };
        let cause = cause.map_or_default(|cause| format!(": {cause}"));
        let sentence = format!("{} of {job}, queued for {span}{cause}", counted(lines.len(), "job", "jobs"));
        SameError { sentence, ids: lines.iter().map(|line| line.id.clone()).collect() }
    };
    let mut groups: Vec<_> = groups.into_iter().map(same).collect();
    groups.sort_by_key(|group| Reverse(group.ids.len()));
    groups
}
