//! The request with which a relay claims a batch of messages from a store.

use std::time::Duration;

use uuid::Uuid;

/// The messages that a relay asks for.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BatchRequest {
    /// The fencing token of the batch.
    pub token: Uuid,
    /// How long no other relay gets the messages.
    pub lease: Duration,
    /// The maximum number of messages.
    pub limit: u32,
    /// Whether a message may follow a dead letter of its order key.
    pub skip_dead_letters: bool,
    /// Topics to leave out. Their messages still hold up later ones of their order keys.
    pub paused_topics: Vec<String>,
    /// The paused topics whose messages may still be claimed as long as they have no recorded error. A store
    /// that ignores this field makes new messages wait behind the messages for an unreachable receiver.
    pub first_tries: Vec<String>,
    /// If this field is set, all other topics are left out, like paused ones. A relay claims its jobs in this
    /// way.
    pub only_topics: Option<Vec<String>>,
}

impl BatchRequest {
    /// Asks for at most `limit` messages of any topic, with a new token.
    pub fn new(limit: u32, lease: Duration) -> Self {
        Self {
            token: Uuid::new_v4(),
            lease,
            limit,
            skip_dead_letters: false,
            paused_topics: Vec::new(),
            first_tries: Vec::new(),
            only_topics: None,
        }
    }
}
