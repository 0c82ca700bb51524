//! [`Search`] for an encrypted store. The store cannot read the content, so records are decrypted and matched
//! here.

use std::{cmp::Reverse, ops::Range, time::SystemTime};

use async_trait::async_trait;
use uuid::Uuid;

use super::Encrypted;
use crate::{
    KeyId,
    admin::{
        Counts, Filter, JobFilter, JobListing, Listing, LoggedDecision, Search, Wanted,
        copy::{Row, StoredMessage, Table},
    },
    error::{StoreError, StoreErrorKind},
    journal::encrypted,
    store::{OperationId, Record},
};

/// The maximum number of pages of completed records that a search for results decrypts, because a person is
/// waiting for the search.
const MAX_PAGES: usize = 10;

impl<S: Search> Encrypted<S> {
    /// Decrypts a record. A record that a strict keyring refuses is returned as it is, because an operator
    /// has to find that record too.
    fn open_for_operator(&self, record: Record) -> Record {
        self.open(record.clone()).unwrap_or(record)
    }

    /// Adds the records that match after decryption, and keeps only the newest up to the search's limit.
    fn add_matches(
        &self,
        found: &mut Vec<Record>,
        wanted: &Wanted<'_>,
        more: impl IntoIterator<Item = Record>,
    ) {
        for record in more.into_iter().map(|record| self.open_for_operator(record)) {
            if wanted.matches(&record) && found.iter().all(|known| known.id != record.id) {
                found.push(record);
            }
        }
        found.sort_by_key(|record| Reverse(record.created_at));
        found.truncate(wanted.limit() as usize);
    }

    /// Searches the completed records of a route. After an outage, the newest records are all in doubt and
    /// have no results, and the store can skip them without an encryption key.
    async fn add_completed_matches(
        &self,
        found: &mut Vec<Record>,
        wanted: &Wanted<'_>,
        route: Option<String>,
    ) -> Result<(), StoreError> {
        let mut filter = Filter { state: Some("completed"), route, limit: 100, ..Filter::default() };
        for _ in 0..MAX_PAGES {
            let Listing { records, next, .. } = match self.store.list_records(&filter).await {
                // A store need not have lists.
                Err(error) if error.kind() == StoreErrorKind::Invalid => break,
                listing => listing?,
            };
            self.add_matches(found, wanted, records);
            match next {
                Some(next) if found.len() < wanted.limit() as usize => filter.before = next,
                _ => break,
            }
        }
        Ok(())
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl<S: Search> Search for Encrypted<S> {
    /// A search by content reads every record through [`export_rows`](crate::admin::Admin::export_rows). One
    /// for the results of an effect reads the 100 newest sealed records of the route, and then up to 1,000
    /// completed ones.
    async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError> {
        let mut found = Vec::new();
        match wanted {
            Wanted::Any { .. } | Wanted::SameRequest(_) => {
                let records = self.store.search(wanted).await?.into_iter();
                found.extend(records.map(|record| self.open_for_operator(record)));
            }
            Wanted::With { like, .. } => {
                // The route and the word "sealed" are both in the plain first line of a sealed journal, so
                // the store can search for them.
                let route = like.point.as_ref().and_then(|point| encrypted::route(point.data()));
                let of_route = Wanted::Content(route.as_deref().unwrap_or("sealed"));
                let sealed = self.store.search(&of_route).await?;
                let has_more = sealed.len() >= of_route.limit() as usize;
                self.add_matches(&mut found, wanted, sealed);
                if has_more && found.len() < wanted.limit() as usize {
                    self.add_completed_matches(&mut found, wanted, route).await?;
                }
                if found.len() < wanted.limit() as usize && !self.keyring.is_strict() {
                    self.add_matches(&mut found, wanted, self.store.search(wanted).await?);
                }
            }
            Wanted::Content(_) => {
                let mut rows = self.store.export_rows(Table::Records, None).await?;
                while let Some(last) = rows.last().cloned() {
                    let record = |row| if let Row::Record(record) = row { Some(*record) } else { None };
                    self.add_matches(&mut found, wanted, rows.into_iter().filter_map(record));
                    rows = self.store.export_rows(Table::Records, Some(&last)).await?;
                }
            }
        }
        Ok(found)
    }

    async fn list_records(&self, filter: &Filter) -> Result<Listing, StoreError> {
        let listing = self.store.list_records(filter).await?;
        let records = listing.records.into_iter().map(|record| self.open_for_operator(record)).collect();
        Ok(Listing { records, ..listing })
    }

    async fn find_messages(&self, ids: &[Uuid]) -> Result<Vec<StoredMessage>, StoreError> {
        Ok(self.store.find_messages(ids).await?.into_iter().map(|it| it.opened(&self.keyring)).collect())
    }

    crate::__forward!(self, self.store => latest_decisions place count_begun count_states messages_of list_jobs
        failing_events tables_with_row_security);
}
