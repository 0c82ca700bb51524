//! Finds what a person means by the filter of the log.

use uuid::Uuid;

use super::matches::Matches;
use crate::{Desk, Refused, refused::refused, text::stored_error::is_operation_name};

impl Desk {
    /// Turns what the columns of the log show, or a key, into a subject that an address may have. The record may be
    /// gone. Not a stable interface.
    ///
    /// # Errors
    /// As for [`find_one`](Self::find_one).
    #[doc(hidden)]
    pub async fn subject_in_log(&self, text: &str) -> Result<String, Refused> {
        match self.find_one(text).await {
            Err(Refused::NotFound(_)) => {}
            found => return Ok(found?.record.operation.to_string()),
        }
        // A reference comes first, since it may look like a name or an id.
        let found = Matches::of(self, text, false).await?;
        let exact = found.cases.iter().filter(|case| found.is_exact(case, text));
        match &exact.map(|case| case.record.operation.to_string()).collect::<Vec<_>>()[..] {
            [] => {
                // The entries of a job without a record have only its name.
                let id = Uuid::try_parse(text.trim()).ok().map(|id| id.to_string());
                let name = Some(text.trim().to_ascii_lowercase()).filter(|it| is_operation_name(it));
                id.or(name).ok_or_else(|| Refused::NotFound(text.to_owned()))
            }
            [only] => Ok(only.clone()),
            several => {
                refused(format!("several records match; name one by its operation: {}", several.join(", ")))
            }
        }
    }
}
