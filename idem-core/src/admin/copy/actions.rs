//! Copies the logged actions. Their table is optional, and a store need not have one.

use tracing::warn;

use super::{Copied, Row, Table};
use crate::{
    admin::{Admin, LogEntry, LogFilter, LogTable},
    error::{StoreError, StoreErrorKind},
};

/// Returns `None` if there is nothing to copy, or no place for it.
pub(super) async fn copy(from: &dyn Admin, to: &dyn Admin) -> Result<Option<Copied>, StoreError> {
    let mut copied = Copied { table: Table::Actions, rows: 0, added: 0, only_in_target: 0 };
    let mut source = Pages::of(from);
    while let Some(page) = source.next().await? {
        copied.rows += page.len() as u64;
        match to.log_actions(&page).await {
            Err(error) if error.is_unsupported => {
                warn!("the target keeps no log of stops, retries and deletions, so those stay in the source");
                return Ok(None);
            }
            added => copied.added += added?,
        }
    }
    if copied.rows == 0 {
        return Ok(None);
    }
    let (mut target, mut in_target) = (Pages::of(to), 0_u64);
    while let Some(page) = target.next().await? {
        in_target += page.len() as u64;
    }
    let lost =
        || StoreError::new(StoreErrorKind::Invalid, "compare").because("the target lacks logged actions");
    copied.only_in_target = in_target.checked_sub(copied.rows).ok_or_else(lost)?;
    Ok(Some(copied))
}

struct Pages<'a> {
    store: &'a dyn Admin,
    filter: LogFilter,
}

impl<'a> Pages<'a> {
    fn of(store: &'a dyn Admin) -> Self {
        let limit = u32::try_from(Row::PAGE).unwrap_or(u32::MAX);
        Self { store, filter: LogFilter { limit, ..LogFilter::default() } }
    }

    async fn next(&mut self) -> Result<Option<Vec<LogEntry>>, StoreError> {
        let page = match self.store.list_log(LogTable::Actions, &self.filter).await {
            Err(error) if error.is_unsupported => return Ok(None),
            page => page?,
        };
        let Some(last) = page.last() else { return Ok(None) };
        self.filter.before = last.place();
        Ok(Some(page))
    }
}
