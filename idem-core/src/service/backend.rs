//! One type for a store that a program chooses at run time.

use std::{
    ops::Range,
    sync::Arc,
    time::{Duration, SystemTime},
};

use uuid::Uuid;

use crate::{
    KeyId,
    admin::{
        Counts, Filter, JobFilter, JobListing, Listing, LoggedDecision, Search, Wanted, copy::StoredMessage,
    },
    error::StoreError,
    outbox::{
        BatchRequest, ClaimedMessage, Cursor, DeadLetter, Depth, FailedMessage, MessageId, OutboxStore,
    },
    store::{OperationId, Record},
};

/// A store with keys, an outbox and a search, such as Postgres and SQLite.
///
/// An `Arc<dyn Backend>` has every trait of stores, so an engine, a [`Service`](super::Service), a worker, a
/// relay and the console all take it. Transactions need the store's own type.
///
#[doc = include_str!("backends.md")]
pub trait Backend: Search + OutboxStore {}

impl<S: Search + OutboxStore> Backend for S {}

#[deny(clippy::missing_trait_methods)]
impl<S: Search + ?Sized> Search for Arc<S> {
    crate::__forward!(self, **self => Search);
}

#[deny(clippy::missing_trait_methods)]
impl<S: OutboxStore + ?Sized> OutboxStore for Arc<S> {
    crate::__forward!(self, **self => OutboxStore);
}
