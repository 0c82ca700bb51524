//! A job as a message: its stored form, and what a relay needs to run it.

use std::fmt::Debug;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{Message, Outgoing};
use crate::error::Invalid;

/// How the content type of every version begins. It is never sealed, so each relay knows a job from an event.
const ANY_VERSION: &str = "application/vnd.idem.job.";
const VERSION_1: &str = "application/vnd.idem.job.v1+json";

/// Precedes the job's name in its topic. The two have at most 255 bytes.
const TOPIC: &str = "idem.job.";

/// The payload of version 1.
#[derive(Serialize, Deserialize)]
pub(crate) struct QueuedJob {
    pub(crate) name: String,
    /// As the job's record has it.
    pub(crate) key: String,
    /// The bytes that the run stores and compares, so that the input stays the same in every release.
    pub(crate) input: Box<RawValue>,
}

/// Why a message is not done.
pub(crate) enum Miss {
    /// It is tried again after a pause.
    Failed(String),
    /// No try can succeed, so it becomes a dead letter.
    Dead(String),
}

/// A job of any input and result.
#[async_trait]
pub(crate) trait JobRunner: Debug + Send + Sync {
    /// Returns `Ok` only if the job has ended or is cancelled. The text of a miss is stored without encryption.
    async fn run_queued(&self, queued: QueuedJob) -> Result<(), Miss>;

    fn is_draining(&self) -> bool;
}

pub(super) fn is_job(message: &Outgoing) -> bool {
    message.content_type().starts_with(ANY_VERSION)
}

impl QueuedJob {
    pub(crate) fn encode(&self) -> Result<Message, Invalid> {
        // The topic only groups messages, for pauses and for operators. The payload has the exact name.
        let name = self.name.replace(|it: char| it.is_whitespace() || it.is_control(), "_");
        let payload = serde_json::to_vec(self).map_err(|_| Invalid::new("input", "JSON"))?;
        Message::new(format!("{TOPIC}{name}"), VERSION_1, payload)
    }

    /// Returns `None` for a version that this code does not know.
    pub(super) fn decode(message: &Outgoing) -> Option<serde_json::Result<Self>> {
        (message.content_type() == VERSION_1).then(|| serde_json::from_slice(message.payload()))
    }
}
