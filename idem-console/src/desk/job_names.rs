//! The names of jobs as their code spells them. A topic has `_` for each space, so only a payload tells.

use std::collections::BTreeMap;

use idem_core::{KeyId, Scope};
use uuid::Uuid;

use crate::{Desk, desk::store::WITH_CONTENT, text::stored_error::job_of_topic};

/// The names that were read, by topic.
#[derive(Default)]
pub(crate) struct JobNames(BTreeMap<String, String>);

impl JobNames {
    /// Reads the first and the last of these messages of each topic, in one call of the store. If neither can
    /// be read, the job keeps the name in its topic.
    pub(crate) async fn read(desk: &Desk, messages: Vec<(&str, Uuid)>) -> Self {
        let mut samples = BTreeMap::new();
        for (topic, id) in messages {
            if job_of_topic(topic).is_some_and(|job| job.contains('_')) {
                let [_, last] = samples.entry(topic).or_insert([id, id]);
                *last = id;
            }
        }
        let ids: Vec<_> = samples.into_values().flatten().take(WITH_CONTENT).collect();
        if ids.is_empty() {
            return Self::default();
        }
        let messages = desk.store.find_messages(&ids).await.unwrap_or_default();
        let names = messages.into_iter().filter_map(|message| {
            let (id, _) = message.job().ok()?;
            Some((message.topic, job_of_record(&id)?.to_owned()))
        });
        Self(names.collect())
    }

    /// Returns `None` for the topic of an event.
    pub(crate) fn of<'a>(&'a self, topic: &'a str) -> Option<&'a str> {
        self.0.get(topic).map(String::as_str).or(job_of_topic(topic))
    }
}

pub(crate) fn job_of_record(id: &KeyId) -> Option<&str> {
    id.scope().as_str().strip_prefix(Scope::JOB_PREFIX)
}
