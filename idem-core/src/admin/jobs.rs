//! The list of queued jobs, for operators.

use std::time::SystemTime;

use uuid::Uuid;

use super::copy::StoredMessage;

/// Which messages of queued jobs [`Search::list_jobs`](super::Search::list_jobs) returns. Change the fields
/// of the default, which asks for the first 100 that wait.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct JobFilter {
    /// Whether to list dead letters. Otherwise the list has the unpublished messages that are not dead
    /// letters.
    pub is_dead: bool,
    /// Only messages of this topic.
    pub topic: Option<String>,
    /// Only messages after this time, position and id. The time is `dead_at` for dead letters, and otherwise
    /// `due_at`.
    pub after: (SystemTime, i64, Uuid),
    /// The maximum number of messages; at least 1.
    pub limit: u32,
}

impl JobFilter {
    /// A store may end a page once it has read so many messages, whether or not they match.
    pub const WINDOW: u32 = 30_000;
}

impl Default for JobFilter {
    fn default() -> Self {
        Self {
            is_dead: false,
            topic: None,
            after: (SystemTime::UNIX_EPOCH, i64::MIN, Uuid::nil()),
            limit: 100,
        }
    }
}

/// One page of queued jobs. A store fills in the fields of the default.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct JobListing {
    /// The messages, without headers and payload.
    pub messages: Vec<StoredMessage>,
    /// The [`after`](JobFilter::after) of the next page, unless there are no more messages. Even an empty
    /// page can have a next page.
    pub next: Option<(SystemTime, i64, Uuid)>,
}

impl StoredMessage {
    /// Returns the cursor of this message in a list of jobs.
    pub fn place_in_list(&self) -> (SystemTime, i64, Uuid) {
        (self.dead_at.unwrap_or(self.due_at), self.position, self.id)
    }
}
