//! Reads the records of waiting operations, of which there may be thousands.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use idem_core::{
    admin::{Filter, Stuck},
    error::StoreErrorKind,
    store::{OperationId, Record},
};
use tracing::warn;

use crate::{CaseFile, Desk, Refused, desk::STUCK};

/// A page of a list costs about as much as the reads of so many single records.
const READS_PER_PAGE: usize = 50;

impl Desk {
    /// Reads the records of the first `limit` waiting operations that are wanted, the longest wait first. Also
    /// returns how many are wanted.
    pub(crate) async fn waiting(
        &self,
        is_wanted: impl Fn(&Stuck) -> bool + Send,
        limit: usize,
    ) -> Result<(Vec<CaseFile>, usize), Refused> {
        self.waiting_after(is_wanted, 0, limit).await
    }

    /// The same for a later page.
    pub(crate) async fn waiting_after(
        &self,
        is_wanted: impl Fn(&Stuck) -> bool + Send,
        skipped: usize,
        limit: usize,
    ) -> Result<(Vec<CaseFile>, usize), Refused> {
        let mut stuck = self.store.records().stuck(STUCK).await?;
        stuck.retain(is_wanted);
        let wanted = stuck.len();
        stuck.drain(..skipped.min(wanted));
        stuck.truncate(limit);
        let (mut listed, mut records) = (self.read_in_pages(&stuck).await?, Vec::new());
        for it in stuck {
            if let Some(record) = listed.remove(&it.operation) {
                records.push(record);
                continue;
            }
            match self.store.records().find(&it.id).await {
                // A damaged record must not hide the others.
                Err(error) if error.kind() == StoreErrorKind::Corrupt => {
                    warn!(%error, "a record cannot be read");
                }
                found => records.extend(found?.filter(|record| record.operation == it.operation)),
            }
        }
        Ok((self.cases(records).await?, wanted))
    }

    /// Returns those of the records that the list of open operations gives, as long as its pages are worth
    /// their cost. It stops at any error, such as that of a store without lists.
    async fn read_in_pages(&self, stuck: &[Stuck]) -> Result<HashMap<OperationId, Record>, Refused> {
        let (mut records, pages) = (HashMap::new(), stuck.len() / READS_PER_PAGE);
        let Some(shortest) = stuck.iter().map(|it| it.stuck_for).min().filter(|_| pages > 0) else {
            return Ok(records);
        };
        let mut missing: HashSet<_> = stuck.iter().map(|it| it.operation).collect();
        let mut filter = Filter::default();
        (filter.state, filter.limit) = (Some("in_progress"), 500);
        // An operation has begun before its wait, so newer ones are not read.
        let (_, now) = self.store.place().await?;
        filter.before =
            (now + Duration::from_secs(1)).checked_sub(shortest).map_or(filter.before, Filter::at);
        for _ in 0..pages {
            let Ok(page) = self.store.list_records(&filter).await else { break };
            let wanted = page.records.into_iter().filter(|record| missing.remove(&record.operation));
            records.extend(wanted.map(|record| (record.operation, record)));
            let Some(next) = page.next.filter(|_| !missing.is_empty()) else { break };
            filter.before = next;
        }
        Ok(records)
    }
}
