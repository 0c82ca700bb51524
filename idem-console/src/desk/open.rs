//! Reads the operations that have not ended, within the time that a person waits.

use std::time::SystemTime;

use idem_core::admin::Filter;
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::{PATIENCE, store::optional};
use crate::{CaseFile, Desk};

/// How much of what was wanted a search has seen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coverage {
    Whole,
    CutShort,
    /// The store cannot list its records.
    Nothing,
}

impl Desk {
    /// Visits the open operations that began before this time, the newest first.
    pub(crate) async fn visit_open(
        &self,
        before: SystemTime,
        now: SystemTime,
        mut visit: impl FnMut(CaseFile) + Send,
    ) -> Coverage {
        let deadline = Instant::now() + PATIENCE;
        let mut filter = Filter::default();
        filter.state = Some("in_progress");
        filter.before = Filter::at(before);
        filter.limit = 500;
        loop {
            let Ok(listed) = timeout_at(deadline, self.store.list_records(&filter)).await else {
                return Coverage::CutShort;
            };
            let page = match optional(listed) {
                Ok(Some(page)) => page,
                Ok(None) => return Coverage::Nothing,
                Err(error) => {
                    warn!(%error, "the open operations could not be listed");
                    return Coverage::CutShort;
                }
            };
            for record in page.records {
                visit(CaseFile { record, now, longest_call: self.longest_call });
            }
            let Some(next) = page.next else { return Coverage::Whole };
            filter.before = next;
        }
    }
}
