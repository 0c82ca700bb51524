//! The inbox: an event that is delivered again has no second effect.

use std::collections::HashSet;

use idem_core::{Error, outbox::check_delivery};
use serde_json::json;
use sqlx::{Sqlite, Transaction};

use crate::{
    SqliteStore,
    connection::{
        clock::{self, micros},
        error::{Failure, named},
    },
};

const ADD_MARKERS: &str = "
INSERT INTO idempotency_key_inbox SELECT $1, value, $3, $3 + $4 FROM json_each($2) WHERE true
ON CONFLICT DO NOTHING RETURNING event";

/// Remembers which events each consumer has processed. Get one from [`SqliteStore::inbox`].
///
/// Call [`once`](Self::once) first in the transaction that commits the event's rows, and acknowledge the
/// event after the commit.
///
/// Use the id that the producer gave the event, and no number of the broker, such as an offset. The inbox
/// keeps a *marker* for each processed event for
/// [`Settings::inbox_retention`](crate::Settings::inbox_retention), and then until the next sweep.
///
/// ```no_run
/// # mod idem { pub use {idem_core::*, idem_sqlite::SqliteStore}; }
/// async fn credit(store: &idem::SqliteStore, event: &str) -> Result<(), idem::BoxError> {
///     let mut tx = store.pool().begin().await?;
///     if store.inbox().once(&mut tx, "ledger", event).await? {
///         sqlx::query("UPDATE account SET balance = balance + 1").execute(&mut *tx).await?;
///     }
///     Ok(store.commit(tx).await?)
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Inbox {
    store: SqliteStore,
}

impl SqliteStore {
    /// Returns the inbox, which remembers the events that you have processed, so that you can ignore a second
    /// delivery.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_sqlite::SqliteStore}; }
    /// # async fn example(store: idem::SqliteStore, event_id: &str) -> Result<(), idem::BoxError> {
    /// let mut tx = store.pool().begin().await?;
    /// if store.inbox().once(&mut tx, "ledger", event_id).await? {
    ///     sqlx::query("UPDATE account SET balance = balance + 1").execute(&mut *tx).await?;
    /// }
    /// store.commit(tx).await?; // acknowledge the event only after this
    /// # Ok(()) }
    /// ```
    ///
    /// The inbox works in your own transactions on this file.
    pub fn inbox(&self) -> Inbox {
        Inbox { store: self.clone() }
    }
}

impl Inbox {
    /// Returns whether this is the first delivery of `event` to `consumer`, and marks it in this transaction.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_sqlite::SqliteStore}; }
    /// # async fn example(store: idem::SqliteStore, event_id: &str) -> Result<(), idem::BoxError> {
    /// let mut tx = store.pool().begin().await?;
    /// if store.inbox().once(&mut tx, "ledger", event_id).await? {
    ///     sqlx::query("UPDATE account SET balance = balance + 1").execute(&mut *tx).await?;
    /// }
    /// store.commit(tx).await?; // acknowledge the event only after this
    /// # Ok(()) }
    /// ```
    ///
    /// For a provider's webhook, also check that the payment's row exists, as rule 11 in `docs/rules.md` shows.
    ///
    /// # Errors
    /// * `Invalid`: a name is not 1 to 255 bytes without NUL.
    /// * `Unavailable`: the file is busy. This comes at once if the transaction has read before, and another
    ///   transaction has written since. Roll back, and have the event delivered again.
    ///
    /// # Cancel safety
    /// A dropped call may have marked the event in the transaction. Roll it back.
    pub async fn once(
        &self,
        tx: &mut Transaction<'_, Sqlite>,
        consumer: &str,
        event: &str,
    ) -> Result<bool, Error> {
        Ok(self.once_each(tx, consumer, &[event]).await?.contains(&true))
    }

    /// [`once`](Self::once) for a batch. An event that is in the batch twice is new only the first time.
    ///
    /// # Errors
    /// As for [`once`](Self::once). After an error no event is marked.
    ///
    /// # Cancel safety
    /// As for [`once`](Self::once).
    pub async fn once_each(
        &self,
        tx: &mut Transaction<'_, Sqlite>,
        consumer: &str,
        events: &[&str],
    ) -> Result<Vec<bool>, Error> {
        check_delivery(consumer, events)?;
        let database = &self.store.database;
        let marking = async {
            database.files.verify()?;
            let query = sqlx::query_scalar(ADD_MARKERS).bind(consumer).bind(json!(events).to_string());
            let query = query.bind(clock::now()).bind(micros(database.settings.inbox_retention));
            let new = query.fetch_all(&mut **tx).await.map_err(Failure::of_application)?;
            database.pools.reserve();
            Ok(new)
        };
        let mut new: HashSet<String> = named("mark the event", marking).await?.into_iter().collect();
        Ok(events.iter().map(|event| new.remove(*event)).collect())
    }
}
