//! Sums up the jobs and events that an action will change, so that a stranger among them stands out.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
    time::SystemTime,
};

use uuid::Uuid;

use super::JobLine;
use crate::{
    Desk, Letters,
    jobs::dead_letters::LetterGroup,
    text::{error_pattern::Pattern, format::counted, stored_error::without_digits},
    utc,
};

/// The most causes that a preview spells out.
const CAUSES: usize = 20;

struct Group<'a> {
    job: &'a str,
    cause: Option<String>,
    lines: Vec<&'a JobLine>,
}

impl LetterGroup {
    /// Counts the `chosen` messages of these groups by topic or job and by cause, jobs with their times. If
    /// the jobs cannot be read, it says so, since the action does not need their content.
    pub async fn preview(desk: &Desk, groups: &[Self], chosen: &[String]) -> Vec<String> {
        let chosen: HashSet<_> = chosen.iter().collect();
        let ids: Vec<_> = groups
            .iter()
            .filter(|group| group.job().is_some())
            .flat_map(|group| &group.letters.ids)
            .filter(|id| chosen.contains(id))
            .filter_map(|id| Uuid::try_parse(id).ok())
            .collect();
        let lines = async {
            let (_, now) = desk.store.place().await?;
            desk.message_lines(&ids, now, false).await
        };
        let jobs = match lines.await {
            Ok(lines) => preview(&lines),
            Err(error) => vec![format!("The jobs could not be read: {error}")],
        };
        [jobs, events(groups, &chosen)].concat()
    }
}

/// Returns a line for each topic and cause, the largest group first.
fn events(groups: &[LetterGroup], chosen: &HashSet<&String>) -> Vec<String> {
    let mut counts = BTreeMap::<_, usize>::new();
    for Letters { topic, error, ids, .. } in
        groups.iter().filter(|it| it.job().is_none()).map(|it| &it.letters)
    {
        let count = ids.iter().filter(|id| chosen.contains(id)).count();
        if count > 0 {
            *counts.entry((topic, Pattern::of(error, &[]).key())).or_default() += count;
        }
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let rare: usize = counts.iter().skip(CAUSES).map(|(_, count)| count).sum();
    let line = |((topic, cause), count)| format!("{} of {topic}: {cause}", counted(count, "event", "events"));
    let others = (rare > 0).then(|| format!("{} with other causes", counted(rare, "event", "events")));
    counts.into_iter().take(CAUSES).map(line).chain(others).collect()
}

/// Returns a line for each name and cause, the largest group first. Causes keep their numbers, unless that
/// makes too many groups.
pub(super) fn preview(lines: &[JobLine]) -> Vec<String> {
    let mut all = groups(lines, ToOwned::to_owned);
    if all.len() > CAUSES {
        all = groups(lines, without_digits);
    }
    let rare = all.split_off(all.len().min(CAUSES));
    all.extend(groups(rare.into_iter().flat_map(|group| group.lines), |_| "other causes".to_owned()));
    all.iter().map(Group::sentence).collect()
}

fn groups<'a>(lines: impl IntoIterator<Item = &'a JobLine>, shown: fn(&str) -> String) -> Vec<Group<'a>> {
    let mut by_cause = BTreeMap::<_, Vec<_>>::new();
    for line in lines {
        by_cause.entry((line.job.as_str(), line.cause.as_deref().map(shown))).or_default().push(line);
    }
    let mut groups: Vec<_> =
        by_cause.into_iter().map(|((job, cause), lines)| Group { job, cause, lines }).collect();
    groups.sort_by_key(|group| Reverse(group.lines.len()));
    groups
}

impl Group<'_> {
    fn sentence(&self) -> String {
        let times = || self.lines.iter().map(|line| line.starts_at);
        let first = utc(&times().min().unwrap_or(SystemTime::UNIX_EPOCH));
        let last = utc(&times().max().unwrap_or(SystemTime::UNIX_EPOCH));
        let span = if first == last { first } else { format!("{first} to {last}") };
        let cause = self.cause.as_ref().map_or_default(|cause| format!(": {cause}"));
        format!("{} of {}, queued for {span}{cause}", counted(self.lines.len(), "job", "jobs"), self.job)
    }
}
