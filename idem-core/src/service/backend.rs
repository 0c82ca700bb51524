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
pub trait Backend: Search + OutboxStore {}

impl<S: Search + OutboxStore> Backend for S {}

// These are only for trait objects. An implementation for every `Arc<S>` would hide the methods of the same
// name that `S` itself has, such as `PostgresStore::dead_letters`, and so break their callers.
#[deny(clippy::missing_trait_methods)]
const _: () = {
    impl Search for Arc<dyn Backend> {
        crate::__forward!(self, **self => Search);
    }

    impl OutboxStore for Arc<dyn Backend> {
        crate::__forward!(self, **self => OutboxStore);
    }

    impl Search for Arc<dyn Search> {
        crate::__forward!(self, **self => Search);
    }

    impl OutboxStore for Arc<dyn OutboxStore> {
        crate::__forward!(self, **self => OutboxStore);
    }
};
