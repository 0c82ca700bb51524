//! One queued job as a person sees it: its message, and the record of its key.

use std::time::SystemTime;

use idem_core::{
    KeyId, KeyStatus,
    admin::{Notes, copy::StoredMessage},
    error::StoreErrorKind,
    outbox::MessageId,
};
use serde::Serialize;
use uuid::Uuid;

use super::{JobAction, JobState};
use crate::{
    Condition, Desk, Refused,
    desk::states::Badge,
    desk::{job_names::job_of_record, store::WITH_CONTENT},
    lists::operations::reference,
    text::stored_error::{Cause, job_of_topic},
    utc,
};
use idem_core::{
    admin::{Decided, LogEntry},
    store::{OperationId, state::status},
};

/// A queued job.
#[derive(Serialize)]
#[expect(missing_docs, reason = "the fields of `idem jobs --json`")]
#[expect(missing_debug_implementations, reason = "keys and inputs must not reach a log")]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct JobLine {
    /// The id of its message.
    pub id: String,
    pub job: String,
    /// The name of its operation in the logs.
    pub name: Option<String>,
    pub state: JobState,
    /// When it was queued, or the time of a delayed job.
    pub time: String,
    pub next_try: Option<String>,
    pub tries: u32,
    pub cause: Option<String>,
    /// The operation that has queued it.
    pub queued_by: Option<String>,
    /// Its own operation, if that has a record.
    pub operation: Option<String>,
    /// Whether its key has a result or is cancelled, so that a further try does nothing.
    pub has_ended: bool,
    pub is_cancelled: bool,
    /// Whether a call of it may have happened, so that no try does anything before a finding.
    pub is_in_doubt: bool,
    /// Whether its operation is stopped, so that no try does anything.
    pub is_stopped: bool,
    /// The state for people, which is `cancelled`, `in doubt` or `stopped` if the key is.
    #[serde(skip)]
    pub words: Badge,
    /// Why its content cannot be read.
    pub unreadable: Option<String>,
    pub key: Option<String>,
    pub input: Option<String>,
    /// Whether its operation has a finding that no run has followed yet.
    #[serde(skip)]
    is_settled: bool,
    /// Whether its key has a record that has not expired.
    #[serde(skip)]
    pub(super) has_record: bool,
    #[serde(skip)]
    pub(super) status: KeyStatus,
    /// The reference of a call that it has tried.
    #[serde(skip)]
    pub(crate) reference: Option<String>,
    #[serde(skip)]
    pub(crate) record: Option<KeyId>,
    #[serde(skip)]
    pub(super) message: MessageId,
    #[serde(skip)]
    pub(super) dead_at: Option<SystemTime>,
    #[serde(skip)]
    pub(super) starts_at: SystemTime,
}

impl JobLine {
    fn of(message: &StoredMessage, now: SystemTime, reveal: bool) -> Self {
        let state = JobState::of(message, now);
        let error = message.error.as_deref().filter(|_| state.has_failed());
        let cause = error.map(|error| Cause::read(&message.topic, error));
        let content = message.job();
        let record = content.as_ref().ok().map(|(id, _)| id.clone());
        let job = record.as_ref().and_then(job_of_record);
        let revealed = content.as_ref().ok().filter(|_| reveal);
        let next_try = message.due_at.max(message.created_at);
        Self {
            id: message.id.to_string(),
            job: job.or(job_of_topic(&message.topic)).unwrap_or(&message.topic).to_owned(),
            name: record.as_ref().map(KeyId::name).or_else(|| cause.as_ref()?.name.map(ToOwned::to_owned)),
            state,
            time: utc(&message.created_at),
            next_try: (!matches!(state, JobState::Dead | JobState::Done)).then(|| utc(&next_try)),
            tries: message.tries.unsigned_abs(),
            cause: cause.map(|cause| cause.text.to_owned()),
            queued_by: message.operation.map(|it| it.to_string()),
            operation: None,
            has_ended: false,
            is_cancelled: false,
            is_in_doubt: false,
            is_stopped: false,
            is_settled: false,
            has_record: false,
            status: KeyStatus::Unknown,
            reference: None,
            words: state.badge(),
            key: revealed.map(|(id, _)| id.key().as_str().to_owned()),
            input: revealed.map(|(_, input)| input.clone()),
            unreadable: content.err(),
            record,
            message: message.id.into(),
            dead_at: message.dead_at,
            starts_at: message.created_at,
        }
    }

    /// Returns what a person should know besides the job's state.
    pub fn note(&self) -> Option<String> {
        match &self.unreadable {
            Some(why) => Some(format!("It cannot be read: {why}")),
            None if self.has_ended && self.state != JobState::Done => {
                Some("The job has ended or is cancelled, so a further try does nothing".to_owned())
            }
            None if self.is_in_doubt => {
                Some("A call may have happened, so no try does anything until it is settled".to_owned())
            }
            None if self.is_stopped => Some(
                "Its operation is stopped, so no try does anything until somebody lifts the stop".to_owned(),
            ),
            None if self.is_settled && self.state == JobState::Failing => {
                Some("Its call is settled, so the job goes on at its next try".to_owned())
            }
            None => None,
        }
    }

    /// Returns whether its key is known, and nothing was done under it.
    pub(crate) const fn can_be_cancelled(&self) -> bool {
        self.record.is_some() && matches!(self.status, KeyStatus::Unknown | KeyStatus::Cancelled)
    }

    pub(super) fn log_entry(&self, action: JobAction, decided: &Decided) -> LogEntry {
        let subject = format!("the job {} (message {})", self.job, self.id);
        let mut entry = LogEntry::new(action.participle(), subject, decided.clone());
        let operation = self.operation.as_deref().and_then(|it| Uuid::try_parse(it).ok());
        (entry.key, entry.operation) =
            (self.record.clone(), operation.map(|it| OperationId::from_bytes(it.into_bytes())));
        entry
    }

    /// Returns the name of the job's operation, or else the id of its message.
    pub fn label(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.id)
    }
}

impl Desk {
    /// Reads the content and the record of each job. A job whose message is gone meanwhile is left out.
    pub(crate) async fn job_lines(
        &self,
        messages: &[StoredMessage],
        now: SystemTime,
        reveal: bool,
    ) -> Result<Vec<JobLine>, Refused> {
        let ids: Vec<_> = messages.iter().map(|message| message.id).collect();
        self.lines_with_records(&ids, now, reveal).await
    }

    pub(super) async fn lines_with_records(
        &self,
        ids: &[Uuid],
        now: SystemTime,
        reveal: bool,
    ) -> Result<Vec<JobLine>, Refused> {
        let mut lines = self.message_lines(ids, now, reveal).await?;
        for line in &mut lines {
            let Some(id) = &line.record else { continue };
            let record = match self.store.records().find(id).await {
                // A damaged record must not hide the others.
                Err(error) if error.kind() == StoreErrorKind::Corrupt => None,
                found => found?,
            };
            let Some(case) = self.cases_at(now, Vec::from_iter(record)).pop() else { continue };
            line.operation = Some(case.record.operation.to_string());
            line.status = status(Some(&case.record), now);
            line.reference = reference(&case);
            line.has_record = !case.record.is_expired(now);
            line.has_ended = case.condition() == Condition::Completed && line.has_record;
            line.is_settled = case.state_name() == Badge::Abandoned
                && case.open().is_empty()
                && !Notes::of(&case.record).findings().is_empty();
            (line.is_cancelled, line.is_in_doubt) =
                (case.is_cancelled(), case.condition() == Condition::InDoubt);
            line.is_stopped = case.is_stopped();
            if line.is_cancelled || line.is_in_doubt || line.is_stopped {
                line.words = case.state_name();
            }
        }
        Ok(lines)
    }

    /// Reads these messages in their order, without the records of their keys.
    pub(super) async fn message_lines(
        &self,
        ids: &[Uuid],
        now: SystemTime,
        reveal: bool,
    ) -> Result<Vec<JobLine>, Refused> {
        let mut lines = Vec::new();
        for ids in ids.chunks(WITH_CONTENT) {
            let mut messages = self.store.find_messages(ids).await?;
            messages.sort_by_cached_key(|message| ids.iter().position(|id| *id == message.id));
            lines.extend(messages.iter().map(|message| JobLine::of(message, now, reveal)));
        }
        Ok(lines)
    }
}
