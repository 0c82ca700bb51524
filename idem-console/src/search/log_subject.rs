//! Finds what a person means by the filter of the log.

use std::collections::BTreeSet;

use idem_core::KeyId;
use uuid::Uuid;

use super::matches::{Matches, Reason};
use crate::{Desk, Refused, text::stored_error::is_operation_name};

impl Desk {
    /// Turns what the columns of the log show, or a key, into subjects that an address may have. An order may have
    /// several operations, and a record may be gone. Not a stable interface.
    ///
    /// # Errors
    /// `NotFound`. Those of [`find`](Self::find).
    #[doc(hidden)]
    pub async fn subjects_in_log(&self, text: &str) -> Result<Vec<String>, Refused> {
        // A reference comes first, since it may look like a name or an id.
        let found = Matches::of(self, text, false).await?;
        let mut cases: Vec<_> = found.cases.iter().filter(|case| found.is_exact(case, text)).collect();
        if cases.is_empty() {
            cases.extend(
                found.cases.iter().filter(|it| matches!(found.reason(it), Some(Reason::Name | Reason::Key))),
            );
        }
        let mut subjects: Vec<_> = cases.iter().map(|case| case.record.operation.to_string()).collect();
        // An action on a job that has not begun has no operation, so it is found by the job's name.
        let is_meant =
            |id: &KeyId| id.key().as_str() == text.trim() || cases.iter().any(|it| it.record.id == *id);
        let keys = self.actions_on_jobs().await?.into_iter().filter_map(|entry| entry.key);
        subjects.extend(keys.filter(is_meant).map(|id| id.name()).collect::<BTreeSet<_>>());
        if !subjects.is_empty() {
            return Ok(subjects);
        }
        let id = Uuid::try_parse(text.trim()).ok().map(|id| id.to_string());
        let name = Some(text.trim().to_ascii_lowercase()).filter(|it| is_operation_name(it));
        Ok(vec![id.or(name).ok_or_else(|| Refused::NotFound(text.to_owned()))?])
    }
}
