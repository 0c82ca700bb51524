//! The log of decisions and actions, in plain words.

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use idem_core::{
    KeyId,
    admin::{LogEntry, LogFilter, LogTable},
    error::{Invalid, StoreErrorKind},
    store::{__private::is_unsupported, OperationId},
};
use serde::Serialize;
use uuid::Uuid;

use super::operations::{Line, cursor, cursor_text};
use crate::{Desk, Refused, desk::job_names::job_of_record, text::stored_error::is_operation_name, utc};

/// The filters of the log. An empty text filters nothing.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the options of `idem log`")]
pub struct LogQuery {
    pub by: String,
    /// The ids of operations, the id of a message, or the name of an operation, as [`Desk::subjects_in_log`] gives
    /// them.
    pub subjects: Vec<String>,
    pub cursor: String,
}

/// How many entries one page compares with a name or the id of a message, which no index has.
const COMPARED: u32 = 20_000;

/// A decision or an action.
#[derive(Serialize)]
#[expect(missing_docs, reason = "the fields of `idem log --json`")]
#[expect(missing_debug_implementations, reason = "references must not reach a log")]
pub struct LogLine {
    pub at: String,
    pub name: Option<String>,
    pub operation: Option<String>,
    pub decision: String,
    pub by: String,
    pub why: String,
    /// What was done, as the rest of a sentence that begins with the person.
    pub words: String,
    pub reference: Option<String>,
    /// That reference for people, with the number of the others.
    #[serde(skip)]
    pub references: Option<String>,
    /// The reason without the findings, which `words` has.
    #[serde(skip)]
    pub reason: String,
    /// The cursor of the entries before this one.
    pub cursor: String,
}

/// One page of the log.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "as for its lines")]
pub struct Log {
    /// The newest first.
    pub lines: Vec<LogLine>,
    /// The cursor of the next page, if there may be one.
    pub next: Option<String>,
    /// What could not be read.
    pub warnings: Vec<String>,
}

/// Returns what a person has done, as the rest of a sentence, and the reason for it.
pub(crate) fn words(entry: &LogEntry) -> (String, &str) {
    let (why, subject) = (entry.decided.reason(), &entry.subject);
    let (reason, facts) = split_facts(why).unwrap_or((why, ""));
    match &*entry.action {
        _ if entry.decided.is_note() => {
            ("noted a stop or a retry".to_owned(), "its person and reason are not in the log")
        }
        "resumed" if facts.contains(" happened") || facts.contains(" did not happen") => {
            (format!("found that {facts}"), reason)
        }
        "resumed" => ("settled its open calls".to_owned(), why),
        "completed" if facts.starts_with("every retry gets ") => (format!("ended it, and {facts}"), reason),
        "completed" => ("ended it with a response".to_owned(), why),
        "not_done" => (
            "found that nothing was done".to_owned(),
            if facts == "the handler did nothing" { reason } else { why },
        ),
        "stopped" => ("stopped it".to_owned(), why),
        "retried" if subject.is_empty() => ("gave it back to the worker".to_owned(), why),
        action => (format!("{action} {subject}"), why),
    }
}

/// A stop or a retry of an operation in doubt is stored by a decision, which says nothing beside the action's own
/// entry. An older release or a missing table leaves no such entry.
pub(crate) fn remove_explained_notes(entries: &mut Vec<LogEntry>) {
    let is_order = |it: &&LogEntry| ["stopped", "retried"].contains(&&*it.action);
    let orders: Vec<_> = entries.iter().filter(is_order).map(|it| (it.operation, it.place().0)).collect();
    entries.retain(|it| {
        let soon = it.place().0..it.place().0 + Duration::from_mins(1);
        !it.decided.is_note()
            || !orders.iter().any(|(operation, at)| *operation == it.operation && soon.contains(at))
    });
}

/// Splits off the findings that [`Ruling::signed`](crate::Ruling::signed) has added in brackets.
fn split_facts(why: &str) -> Option<(&str, &str)> {
    let inner = why.strip_suffix(')')?;
    let is_balanced = |text: &str| text.matches('(').count() == text.matches(')').count();
    let mut splits = inner.rmatch_indices(" (").map(|(at, _)| (&inner[..at], &inner[at + 2..]));
    splits.find(|(_, facts)| is_balanced(facts))
}

impl Desk {
    /// Returns at most `limit` entries of the log. Not a stable interface.
    ///
    /// # Errors
    /// `Decision` if a filter cannot be read. `Store`.
    #[doc(hidden)]
    pub async fn log(&self, query: &LogQuery, limit: u32) -> Result<Log, Refused> {
        let mut filter = LogFilter::default();
        if query.by.contains('\0') {
            return Err(Invalid::new("the person", "text without NUL").into());
        }
        filter.by = Some(query.by.trim().to_owned()).filter(|by| !by.is_empty());
        let mut operations = Vec::new();
        for subject in &query.subjects {
            operations.extend(self.operation_with_entries(subject).await?);
        }
        let is_compared = !query.subjects.is_empty() && operations.is_empty();
        filter.limit = if is_compared { COMPARED } else { limit.saturating_add(1) };
        if !query.cursor.is_empty() {
            let (at, id) =
                cursor(&query.cursor).ok_or(Invalid::new("cursor", "one that the log has given"))?;
            filter.before = (at, Uuid::from_bytes(id.to_bytes()));
        }
        let (mut entries, mut warnings) = self.entries_of(&operations, filter.clone()).await?;
        let is_about = |it: &LogEntry| {
            query.subjects.iter().any(|subject| {
                it.key.as_ref().is_some_and(|key| key.name() == *subject)
                    || it.subject.contains(&format!("(message {subject})"))
            })
        };
        if !is_compared && query.subjects.iter().any(|it| is_operation_name(it)) {
            let is_new =
                |it: &LogEntry| is_about(it) && it.operation.is_none_or(|it| !operations.contains(&it));
            entries.extend(self.actions_on_jobs().await?.into_iter().filter(is_new));
        }
        let mut entries = filter.select(entries);
        let mut next = entries.last().filter(|_| entries.len() >= filter.limit as usize).map(cursor_of);
        let is_cut_short = is_compared && next.is_some();
        if is_compared {
            entries.retain(is_about);
        }
        if entries.len() > limit as usize {
            entries.truncate(limit as usize);
            next = entries.last().map(cursor_of);
        }
        remove_explained_notes(&mut entries);
        self.remember(entries.iter().filter_map(|it| it.operation.zip(it.key.clone())));
        let operations = self.operations_of(&entries).await?;
        let line = |entry: &LogEntry| {
            let (words, reason) = words(entry);
            let operation = entry.operation.and_then(|it| operations.get(&it));
            LogLine {
                at: utc(&entry.place().0),
                name: entry.key.as_ref().map(KeyId::name),
                operation: entry.operation.map(|it| it.to_string()),
                decision: entry.action.clone(),
                by: entry.decided.by().to_owned(),
                why: entry.decided.reason().to_owned(),
                words,
                reference: operation.and_then(|it| it.first_reference.clone()),
                references: operation.and_then(|it| it.reference.clone()),
                reason: reason.to_owned(),
                cursor: cursor_of(entry),
            }
        };
        let cut_short = is_cut_short
            .then(|| format!("Only {COMPARED} entries were compared, so older ones may match too"));
        warnings.extend(cut_short);
        Ok(Log { lines: entries.iter().map(line).collect(), next, warnings })
    }

    /// Reads the entries of each of these operations, or of all if there is none, and what could not be read.
    async fn entries_of(
        &self,
        operations: &[OperationId],
        mut filter: LogFilter,
    ) -> Result<(Vec<LogEntry>, Vec<String>), Refused> {
        let (mut entries, mut warnings) = (Vec::new(), BTreeSet::new());
        for operation in operations.iter().copied().map(Some).chain(operations.is_empty().then_some(None)) {
            filter.operation = operation;
            for (more, warning) in [self.list_decisions(&filter).await?, self.list_actions(&filter).await?] {
                entries.extend(filter.select(more));
                warnings.extend(warning);
            }
        }
        Ok((entries, Vec::from_iter(warnings)))
    }

    /// The id of a message looks like that of an operation, so this asks whether the log knows such an operation.
    async fn operation_with_entries(&self, subject: &str) -> Result<Option<OperationId>, Refused> {
        let Ok(id) = Uuid::try_parse(subject) else { return Ok(None) };
        let mut filter = LogFilter::default();
        filter.limit = 1;
        let operation = OperationId::from_bytes(id.into_bytes());
        Ok((!self.entries_of(&[operation], filter).await?.0.is_empty()).then_some(operation))
    }

    /// Says why an action would be missing in the log, as a sentence without its full stop. That keeps no action
    /// from being done. Not a stable interface.
    #[doc(hidden)]
    pub async fn warning_of_log(&self) -> Option<String> {
        let error = self.store.records().log_actions(&[]).await.err()?;
        let is_lasting = error.kind() == StoreErrorKind::Invalid && !is_unsupported(&error);
        is_lasting
            .then(|| format!("The log cannot take this action, so it will not show who has done it: {error}"))
    }

    async fn list_decisions(&self, filter: &LogFilter) -> Result<(Vec<LogEntry>, Option<String>), Refused> {
        match self.store.records().list_log(LogTable::Decisions, filter).await {
            Err(error) if is_unsupported(&error) => {
                let latest = self.store.latest_decisions().await?;
                let warning =
                    (latest.len() >= 100).then(|| "This store lists only its last 100 decisions".to_owned());
                Ok((latest.into_iter().map(|(id, it)| LogEntry::of_decision(id, it)).collect(), warning))
            }
            entries => Ok((entries?, None)),
        }
    }

    /// A role that may not read the actions still sees the decisions, and gets a warning.
    pub(crate) async fn list_actions(
        &self,
        filter: &LogFilter,
    ) -> Result<(Vec<LogEntry>, Option<String>), Refused> {
        match self.store.records().list_log(LogTable::Actions, filter).await {
            Err(error) if is_unsupported(&error) => Ok((Vec::new(), None)),
            Err(error) if error.kind() == StoreErrorKind::Invalid => {
                Ok((Vec::new(), Some(format!("Stops, retries and deletions are missing here: {error}"))))
            }
            entries => Ok((entries?, None)),
        }
    }

    /// Returns the newest actions on queued jobs. Such an entry has the job's key, but may have no operation.
    pub(crate) async fn actions_on_jobs(&self) -> Result<Vec<LogEntry>, Refused> {
        let mut filter = LogFilter::default();
        filter.limit = COMPARED;
        let (mut actions, _) = self.list_actions(&filter).await?;
        actions.retain(|it| it.key.as_ref().and_then(job_of_record).is_some());
        Ok(actions)
    }

    /// Reads those operations that still have their record.
    async fn operations_of(&self, entries: &[LogEntry]) -> Result<HashMap<OperationId, Line>, Refused> {
        let keys: HashMap<_, _> = entries.iter().filter_map(|it| it.operation.zip(it.key.as_ref())).collect();
        let mut records = Vec::new();
        for (operation, key) in keys {
            match self.store.records().find(key).await {
                // A damaged record must not hide the log.
                Err(error) if error.kind() == StoreErrorKind::Corrupt => {}
                found => records.extend(found?.filter(|record| record.operation == operation)),
            }
        }
        let cases = self.cases(records).await?;
        Ok(cases.iter().map(|case| (case.record.operation, Line::of(case))).collect())
    }
}

fn cursor_of(entry: &LogEntry) -> String {
    let (at, id) = entry.place();
    cursor_text((at, OperationId::from_bytes(id.into_bytes())))
}
