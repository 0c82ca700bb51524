//! A job as a message: its stored form, and what a relay needs to run it.

use std::{
    fmt::Debug,
    sync::Arc,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::sync::{Mutex, OwnedSemaphorePermit};

use super::{ClaimedMessage, Message, Outgoing};
use crate::{Error, KeyId, KeyStatus, admission::Permit, error::Invalid, store::MAX_SPAN};

/// How the content type of every version begins. It is never sealed, so each relay knows a job from an event.
const ANY_VERSION: &str = "application/vnd.idem.job.";
const VERSION_1: &str = "application/vnd.idem.job.v1+json";
/// Only for delayed jobs, which a relay that knows only version 1 would run early.
const VERSION_2: &str = "application/vnd.idem.job.v2+json";

/// Precedes the job's name in its topic. The two have at most 255 bytes.
const TOPIC: &str = "idem.job.";

/// The payload. Version 2 adds `not_before`.
#[derive(Serialize, Deserialize)]
pub(crate) struct QueuedJob {
    pub(crate) name: String,
    /// As the job's record has it.
    pub(crate) key: String,
    /// The bytes that the run stores and compares, so that the input stays the same in every release.
    pub(crate) input: Box<RawValue>,
    /// In microseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) not_before: Option<u64>,
}

/// Why a message is not done.
pub(crate) enum Miss {
    /// It is tried again after a pause.
    Failed(String),
    /// Its job has had the last try and is still open, so it is no dead letter.
    Open(String),
    /// No try can succeed, so it becomes a dead letter.
    Dead(String),
    /// The time of its job is so far away. That is no try.
    Early(Duration),
}

impl Miss {
    /// For a message that has had all its tries, and whose last claim ended without a result.
    pub(super) fn abandoned(message: &Outgoing) -> Self {
        let count = message.tries();
        Self::Dead(format!("claimed {count} times, and the last relay stopped without recording a result"))
    }

    pub(super) fn cause(&self) -> &str {
        match self {
            Self::Failed(cause) | Self::Open(cause) | Self::Dead(cause) => cause,
            Self::Early(_) => "the job's time has not come yet",
        }
    }

    pub(super) const fn is_final(&self) -> bool {
        matches!(self, Self::Dead(_))
    }
}

/// What a relay takes before it starts a job, so that a full engine costs no try. The run holds both to its end.
#[derive(Default)]
pub(crate) struct Permits {
    pub(crate) of_engine: Option<Permit>,
    pub(crate) of_job: Option<OwnedSemaphorePermit>,
}

/// A job of any input and result.
#[async_trait]
pub(crate) trait JobRunner: Debug + Send + Sync {
    /// Returns `Ok` only if the job has ended or is cancelled. The text of a miss is stored without encryption.
    /// A run whose last one never returned holds the lock `suspects`.
    async fn run_queued(
        &self,
        queued: &QueuedJob,
        permits: Permits,
        suspects: Arc<Mutex<()>>,
    ) -> Result<(), Miss>;

    fn id_of(&self, queued: &QueuedJob) -> Result<KeyId, Invalid>;

    async fn status(&self, queued: &QueuedJob) -> Result<KeyStatus, Error>;

    /// Puts the name of the job's operation before a cause, since operators find its record by that.
    fn named(&self, queued: &QueuedJob, cause: &str) -> String;

    /// Returns `None` if the engine is full or drains.
    fn permit(&self) -> Option<Permit>;

    fn free_permits(&self) -> usize;

    fn is_draining(&self) -> bool;
}

pub(super) fn is_job(message: &Outgoing) -> bool {
    message.content_type().starts_with(ANY_VERSION)
}

/// The topic only groups messages, for claims, for pauses and for operators. The payload has the exact name.
pub(super) fn topic_of(name: &str) -> String {
    format!("{TOPIC}{}", name.replace(|it: char| it.is_whitespace() || it.is_control(), "_"))
}

impl Message {
    /// Returns whether this message queues a job. Not a stable interface.
    #[doc(hidden)]
    pub fn is_job(&self) -> bool {
        self.content_type().starts_with(ANY_VERSION)
    }
}

impl QueuedJob {
    pub(crate) fn encode(&self) -> Result<Message, Invalid> {
        let payload = serde_json::to_vec(self).map_err(|_| Invalid::new("input", "JSON"))?;
        let version = if self.not_before.is_some() { VERSION_2 } else { VERSION_1 };
        let mut message = Message::new(topic_of(&self.name), version, payload)?;
        message.not_before = self.not_before.map(|it| SystemTime::UNIX_EPOCH + Duration::from_micros(it));
        Ok(message)
    }

    /// Returns `None` for a version that this code does not know.
    pub(super) fn decode(message: &Outgoing) -> Option<serde_json::Result<Self>> {
        let is_known = matches!(message.content_type(), VERSION_1 | VERSION_2);
        is_known.then(|| serde_json::from_slice(message.payload()))
    }

    /// Returns the rest of the delay, if the message was claimed before the job's time.
    pub(super) fn remaining_delay(&self, claimed: &ClaimedMessage) -> Option<Duration> {
        let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_micros(self.not_before?));
        #[expect(clippy::disallowed_methods, reason = "only for a store that tells nothing of its own clock")]
        let by_own_clock =
            || time.map_or(MAX_SPAN, |it| it.duration_since(SystemTime::now()).unwrap_or_default());
        let delay = claimed.remaining_delay.unwrap_or_else(by_own_clock);
        (!delay.is_zero()).then(|| delay.min(MAX_SPAN))
    }
}
