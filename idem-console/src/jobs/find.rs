//! Finds queued jobs, which may have no record yet.

use std::time::SystemTime;

use idem_core::{KeyId, admin::copy::StoredMessage};
use tracing::warn;
use uuid::Uuid;

use super::{
    JobLine,
    line::WITH_CONTENT,
    scan::{MOST, Scan, filter_of},
};
use crate::{
    Case, Desk, Refused,
    cause::{Cause, job_of_topic},
    pasted::bare,
    sought::whole,
    store::optional,
};

/// A search stops once it has read so many bytes of content.
const BYTES: usize = 64 << 20;

/// The most messages that a text finds.
const FOUND: usize = 100;

impl JobLine {
    /// Finds the jobs that a text names: the id of a message, the name of an operation, or a key. For the last two,
    /// it reads the first messages of each state. A store that cannot list jobs has none.
    ///
    /// # Errors
    /// `Store`.
    pub async fn find(desk: &Desk, text: &str, reveal: bool) -> Result<Vec<Self>, Refused> {
        let (_, now) = desk.store.place().await?;
        let mut found = desk.jobs_named(text, None, now).await?;
        found.truncate(FOUND);
        desk.job_lines(&found, now, reveal).await
    }

    /// Finds the queued jobs that a search for operations has not found. A search for the name or the id of an
    /// operation stays quick, and a failure hides no operation.
    pub async fn beside(desk: &Desk, text: &str, found: &[Case]) -> Vec<Self> {
        if text.trim().contains('\n') || found.iter().any(|case| case.is_named_in(text)) {
            return Vec::new();
        }
        let lines = Self::find(desk, text, false).await;
        let mut lines =
            lines.inspect_err(|error| warn!(%error, "queued jobs could not be searched")).unwrap_or_default();
        lines.retain(|line| !line.has_ended);
        lines
    }
}

impl Desk {
    /// With the `name` of a job, it reads all messages of that name.
    pub(super) async fn jobs_named(
        &self,
        text: &str,
        name: Option<&str>,
        now: SystemTime,
    ) -> Result<Vec<StoredMessage>, Refused> {
        let whole = whole(text);
        let word = bare(&whole);
        if let Ok(id) = Uuid::try_parse(word) {
            let mut found = optional(self.store.find_messages(&[id]).await)?.unwrap_or_default();
            found.retain(|message| job_of_topic(&message.topic).is_some());
            if !found.is_empty() {
                return Ok(found);
            }
        }
        let (messages, has_more) = if name.is_none() {
            optional(self.first_jobs(None, MOST, now).await)?.unwrap_or_default()
        } else {
            let all = |is_dead| Scan {
                filter: filter_of(name, is_dead),
                most: usize::MAX,
                reads: usize::MAX,
                until: None,
            };
            (
                [all(true).run(self, |_| true).await?.0, all(false).run(self, |_| true).await?.0].concat(),
                false,
            )
        };
        // The error names a job even if its content cannot be read.
        let is_named = |it: &StoredMessage| {
            it.error.as_deref().and_then(|error| Cause::read(&it.topic, error).name) == Some(word)
        };
        let (mut found, others): (Vec<_>, Vec<_>) = messages.into_iter().partition(is_named);
        let is_meant = |id: &KeyId| id.name() == word || [text.trim(), &whole].contains(&id.key().as_str());
        let most = if name.is_none() { BYTES } else { usize::MAX };
        let (others, is_partial) = self.jobs_with(&others, most, |id| id.is_some_and(is_meant)).await?;
        found.extend(others);
        if found.is_empty() && (has_more || is_partial) {
            warn!(
                "only the first queued jobs were searched, so the job may exist; `idem jobs --name` lists all of one name, \
                 and an action with --name searches them all"
            );
        }
        Ok(found)
    }

    /// Counts the jobs of this name that wait or fail, except for those with these keys. Also returns whether there
    /// may be more.
    pub(crate) async fn count_other_jobs(
        &self,
        name: &str,
        except: &[KeyId],
    ) -> Result<(usize, bool), Refused> {
        let (_, now) = self.store.place().await?;
        let (mut messages, has_more) =
            optional(self.first_jobs(Some(name), MOST, now).await)?.unwrap_or_default();
        messages.retain(|message| message.dead_at.is_none());
        let (others, is_partial) =
            self.jobs_with(&messages, BYTES, |id| id.is_none_or(|id| !except.contains(id))).await?;
        Ok((others.len(), has_more || is_partial))
    }

    /// Returns those whose key is wanted, without their content, and whether it has stopped early. A job that cannot
    /// be read has no key.
    async fn jobs_with(
        &self,
        messages: &[StoredMessage],
        most_bytes: usize,
        is_wanted: impl Fn(Option<&KeyId>) -> bool + Send,
    ) -> Result<(Vec<StoredMessage>, bool), Refused> {
        let mut found = Vec::new();
        let mut bytes = 0;
        for chunk in messages.chunks(WITH_CONTENT) {
            if bytes > most_bytes {
                return Ok((found, true));
            }
            for message in self.with_content(chunk).await? {
                bytes += message.payload.len();
                if is_wanted(message.job().ok().map(|(id, _)| id).as_ref()) {
                    found.extend(chunk.iter().find(|it| it.id == message.id).cloned());
                }
            }
        }
        Ok((found, false))
    }
}
