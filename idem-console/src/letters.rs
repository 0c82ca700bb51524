//! The dead letters of the outbox.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use idem_core::outbox::MessageId;
use serde::Serialize;
use tracing::warn;
use uuid::Uuid;

use crate::{Desk, Refused, rough};

/// How many dead letters are grouped at most.
pub(crate) const LETTERS: u32 = 10_000;
/// How many messages one statement releases, so that the relay can work meanwhile.
const RELEASED: usize = 500;

/// Dead letters with the same topic and error. Digits in errors are `#`.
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

impl Desk {
    /// Groups the oldest 10,000 dead letters by topic and error, the largest group first. Only errors that contain `error` count, with
    /// or without their numbers.
    ///
    /// # Errors
    /// `Store`.
    pub async fn letters(&self, topic: Option<&str>, error: &str) -> Result<Vec<Letters>, Refused> {
        let mut groups: BTreeMap<(String, String), Letters> = BTreeMap::new();
        let letters = self.store.dead_letters(LETTERS).await?;
        if letters.len() >= LETTERS as usize {
            warn!("there may be more dead letters: these are the oldest {LETTERS}");
        }
        for letter in letters {
            let group = without_digits(&letter.error);
            let is_meant = letter.error.contains(error) || group.contains(error);
            if is_meant && topic.is_none_or(|topic| topic == letter.topic) {
                let key = (letter.topic.clone(), group.clone());
                let empty = Letters { topic: letter.topic, error: group, oldest_seconds: 0, ids: Vec::new() };
                let group = groups.entry(key).or_insert(empty);
                group.oldest_seconds = group.oldest_seconds.max(letter.dead_for.as_secs());
                group.ids.push(letter.id.to_string());
            }
        }
        let mut groups: Vec<_> = groups.into_values().collect();
        groups.sort_by_key(|group| Reverse(group.ids.len()));
        Ok(groups)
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
pub(crate) fn without_digits(error: &str) -> String {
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
