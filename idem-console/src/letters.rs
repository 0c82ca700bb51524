//! The dead letters of the outbox.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use idem_core::{
    Policy,
    outbox::{DeadLetter, MessageId},
};
use serde::Serialize;
use tracing::warn;
use uuid::Uuid;

use crate::{Desk, Refused, rough};

/// How many dead letters are grouped at most.
pub(crate) const LETTERS: u32 = 10_000;
/// How many messages one statement releases, so that the relay can work meanwhile.
const RELEASED: usize = 500;
/// How `JobError::Retry` begins. That advice is for a program.
pub(crate) const RETRY: &str = "the job is not done; run it again with the same key: ";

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
}

impl LetterGroup {
    /// As [`Desk::letters`].
    ///
    /// # Errors
    /// `Store`.
    pub async fn all(desk: &Desk, topic: Option<&str>, error: &str) -> Result<Vec<Self>, Refused> {
        let mut letters = desk.store.dead_letters(LETTERS).await?;
        if letters.len() >= LETTERS as usize {
            warn!("there may be more dead letters: these are the oldest {LETTERS}");
        }
        letters.retain(|it| {
            topic.is_none_or(|topic| topic == it.topic) && has_error(&it.topic, Some(&it.error), error)
        });
        Ok(groups(letters))
    }

    /// Returns the name of their job, if they are jobs.
    pub fn job(&self) -> Option<&str> {
        job_of_topic(&self.letters.topic)
    }

    /// Returns the sentences that precede a retry of these groups, each after a full stop.
    pub fn retry_warning(groups: &[Self]) -> String {
        let ages =
            groups.iter().filter(|group| group.job().is_some()).map(|group| group.letters.oldest_seconds);
        expiry_warning(Duration::from_secs(ages.max().unwrap_or(0)))
    }
}

/// The largest group comes first.
pub(crate) fn groups(letters: impl IntoIterator<Item = DeadLetter>) -> Vec<LetterGroup> {
    let mut groups: BTreeMap<(String, String), LetterGroup> = BTreeMap::new();
    for letter in letters {
        let error = common_error(&letter.topic, &letter.error);
        let name = job_of_topic(&letter.topic).and_then(|_| split_name(&letter.error).0);
        let group = groups.entry((letter.topic, error)).or_insert_with_key(|(topic, error)| LetterGroup {
            letters: Letters {
                topic: topic.clone(),
                error: error.clone(),
                oldest_seconds: 0,
                ids: Vec::new(),
            },
            names: Vec::new(),
        });
        group.letters.oldest_seconds = group.letters.oldest_seconds.max(letter.dead_for.as_secs());
        group.letters.ids.push(letter.id.to_string());
        group.names.extend(name.map(ToOwned::to_owned));
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|group| Reverse(group.letters.ids.len()));
    groups
}

/// Whether the error contains this text, with or without its numbers.
pub(crate) fn has_error(topic: &str, error: Option<&str>, text: &str) -> bool {
    let error = error.unwrap_or_default();
    error.contains(text) || common_error(topic, error).contains(text) || without_digits(error).contains(text)
}

/// Returns the name of the job, with `_` for each space, if this is the topic of one.
pub(crate) fn job_of_topic(topic: &str) -> Option<&str> {
    topic.strip_prefix("idem.job.")
}

/// Splits the error of a job into the name of its operation and the cause.
pub(crate) fn split_name(error: &str) -> (Option<&str>, &str) {
    let is_name = |name: &str| name.len() == 8 && name.bytes().all(|it| it.is_ascii_hexdigit());
    let Some((name, cause)) = error.split_once(": ").filter(|(name, _)| is_name(name)) else {
        return (None, error);
    };
    (Some(name), cause.strip_prefix(RETRY).unwrap_or(cause))
}

/// Returns the error that a group has in common.
pub(crate) fn common_error(topic: &str, error: &str) -> String {
    without_digits(if job_of_topic(topic).is_some() { split_name(error).1 } else { error })
}

/// A job's key is kept for a time that only its code knows. It had not ended when its message died, so that time
/// began later. Returns nothing, or sentences that each follow a full stop.
pub(crate) fn expiry_warning(dead_for: Duration) -> String {
    if dead_for < Policy::RETENTION {
        return String::new();
    }
    format!(
        ". Warning: a job has been dead for {}. If it was finished in another way and its key has expired since, which \
         takes 30 days by default, it runs and may pay again. Look at your own rows first",
        rough(dead_for)
    )
}

impl Desk {
    /// Groups the oldest 10,000 dead letters by topic and error, the largest group first. Only errors that contain `error` count, with
    /// or without their numbers.
    ///
    /// # Errors
    /// `Store`.
    pub async fn letters(&self, topic: Option<&str>, error: &str) -> Result<Vec<Letters>, Refused> {
        Ok(LetterGroup::all(self, topic, error).await?.into_iter().map(|group| group.letters).collect())
    }

    /// Publishes dead letters again, and returns how many. Another person may have sent some of them meanwhile.
    ///
    /// # Errors
    /// `Decision` if an id is no UUID. `Store`.
    pub async fn retry(&self, ids: &[String]) -> Result<u64, Refused> {
        let mut released = 0;
        for ids in message_ids(ids)?.chunks(RELEASED) {
            released += self.store.retry_dead_letters(ids).await?;
        }
        Ok(released)
    }

    /// Deletes dead letters, and returns how many.
    ///
    /// # Errors
    /// `Decision` if an id is no UUID. `Store`.
    pub async fn discard(&self, ids: &[String]) -> Result<u64, Refused> {
        Ok(self.store.discard_dead_letters(&message_ids(ids)?).await?)
    }
}

fn message_ids(ids: &[String]) -> Result<Vec<MessageId>, Refused> {
    let parse = |id: &String| match Uuid::parse_str(id) {
        Ok(id) => Ok(id.into()),
        Err(_) => Err(Refused::Decision(format!("{id} is not the id of a message"))),
    };
    ids.iter().map(parse).collect()
}

/// Replaces each number by `#`, so that errors that differ in a port or a size are one group.
fn without_digits(error: &str) -> String {
    // The id of a key of encryption is what a person needs.
    if error.starts_with("the message is sealed with the key ") {
        return error.replace(char::is_control, " ");
    }
    let mut text = String::new();
    for it in error.chars() {
        if !it.is_ascii_digit() {
            // A browser would send another line break back.
            text.push(if it.is_control() { ' ' } else { it });
        } else if !text.ends_with('#') {
            text.push('#');
        }
    }
    text
}
