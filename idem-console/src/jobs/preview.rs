//! Sums up the jobs that an action will change, so that a stranger among them stands out.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
    time::SystemTime,
};

use uuid::Uuid;

use super::JobLine;
use crate::{
    Desk,
    jobs::dead_letters::LetterGroup,
    text::{format::counted, stored_error::without_digits},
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
    /// Counts the jobs among the `chosen` messages of these groups by name and cause, with their times. If
    /// they cannot be read, it says so, since the action does not need their content.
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
        match lines.await {
            Ok(lines) => preview(&lines),
            Err(error) => vec![format!("The jobs could not be read: {error}")],
        }
    }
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
        let cause = self.cause.as_ref().map(|cause| format!(": {cause}")).unwrap_or_default();
        format!("{} of {}, queued for {span}{cause}", counted(self.lines.len(), "job", "jobs"), self.job)
    }
}
