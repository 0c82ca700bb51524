//! The log of all that people have done: decisions, and actions such as a stop or the deletion of a message.
//!
//! Actions have a table of their own, since older releases cannot read other kinds of decisions.

use std::time::{Duration, SystemTime};

use tracing::{info, warn};
use uuid::Uuid;

use super::{Admin, Decided, LoggedDecision};
use crate::{KeyId, store::OperationId};

/// A decision or an action.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogEntry {
    /// Orders the entries of one time. That of a decision is its operation.
    pub id: Uuid,
    /// The key that it is about. An action on an event has none.
    pub key: Option<KeyId>,
    /// The operation that it is about. A job that has not begun has none.
    pub operation: Option<OperationId>,
    /// The name of the decision, or of the action: `stopped`, `retried`, `cancelled` or `discarded`.
    pub action: String,
    /// What an action has changed, in words, unless that is the operation. It has no key and no content.
    pub subject: String,
    /// The author and the reason.
    pub decided: Decided,
    /// The time by the clock of the store. `None` until a store has written the entry.
    pub at: Option<SystemTime>,
}

impl LogEntry {
    /// Creates the entry of an action that has just been done.
    pub fn new(action: &str, subject: impl Into<String>, decided: Decided) -> Self {
        let (action, subject) = (action.to_owned(), subject.into());
        Self { id: Uuid::new_v4(), key: None, operation: None, action, subject, decided, at: None }
    }

    /// Creates the entry of a decision.
    pub fn of_decision(key: KeyId, it: LoggedDecision) -> Self {
        Self {
            id: Uuid::from_bytes(it.operation.to_bytes()),
            key: Some(key),
            operation: Some(it.operation),
            action: it.decision.to_owned(),
            subject: String::new(),
            decided: it.decided,
            at: Some(it.at),
        }
    }

    /// Returns its place in the order of the log.
    pub fn place(&self) -> (SystemTime, Uuid) {
        (self.at.unwrap_or(SystemTime::UNIX_EPOCH), self.id)
    }

    /// Writes the entry of an action that is done. That stays done if the store cannot take the entry.
    pub async fn write(self, store: &dyn Admin) {
        Self::write_all(&[self], store).await;
    }

    /// The same for the entries of one action. Not a stable interface.
    #[doc(hidden)]
    pub async fn write_all(entries: &[Self], store: &dyn Admin) {
        for Self { decided, action, subject, key, .. } in entries {
            info!(
                by = decided.by(),
                action,
                subject,
                key = key.as_ref().map(KeyId::name),
                "a person has acted"
            );
        }
        match (store.log_actions(entries).await, entries) {
            (Err(error), [Self { decided, action, subject, .. }, ..]) if !error.is_unsupported => {
                warn!(%error, by = decided.by(), action, subject, "the action is done, but it may be missing in the log");
            }
            (Ok(_) | Err(_), _) => {}
        }
    }
}

/// One of the two tables of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogTable {
    /// What [`Admin::resolve`] writes.
    Decisions,
    /// What [`Admin::log_actions`] writes.
    Actions,
}

/// The entries that a person looks for.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LogFilter {
    /// Only those with exactly this author.
    pub by: Option<String>,
    /// Only those about this operation.
    pub operation: Option<OperationId>,
    /// Only those before this [place](LogEntry::place).
    pub before: (SystemTime, Uuid),
    /// The most entries. The default is 100.
    pub limit: u32,
}

impl Default for LogFilter {
    fn default() -> Self {
        let never = SystemTime::UNIX_EPOCH + Duration::from_secs(200_000_000_000);
        Self { by: None, operation: None, before: (never, Uuid::nil()), limit: 100 }
    }
}

impl LogFilter {
    /// Returns those of the entries that a store would list.
    pub fn select(&self, entries: impl IntoIterator<Item = LogEntry>) -> Vec<LogEntry> {
        let matches = |it: &LogEntry| {
            self.by.as_ref().is_none_or(|by| by == it.decided.by())
                && self.operation.is_none_or(|operation| it.operation == Some(operation))
                && it.place() < self.before
        };
        let mut entries: Vec<_> = entries.into_iter().filter(matches).collect();
        entries.sort_by_key(|it| std::cmp::Reverse(it.place()));
        entries.truncate(self.limit as usize);
        entries
    }
}
