//! The inbox: an event that is delivered again has no second effect.

use std::{collections::BTreeSet, fmt, panic::AssertUnwindSafe, sync::Arc};

use idem_core::{
    Error,
    error::{StoreError, StoreErrorKind},
    outbox::check_delivery,
};
use sqlx::{Postgres, Transaction};

use crate::{
    connection::{Bind, Columns, Connections, Failure, micros},
    settings::Settings,
    sql::Statement,
};

/// Remembers which events each consumer has processed. Get one from
/// [`PostgresStore::inbox`](crate::PostgresStore::inbox).
///
/// A broker delivers at least once, so a consumer sees some events twice. Call [`once`](Self::once) first, in
/// the transaction that commits the event's rows, and acknowledge the event after the commit. The transaction
/// commits a marker together with the rows. If the consumer crashes before the commit, neither exists, and
/// the redelivery runs. If it crashes later, both exist, and the redelivery is recognised. Only writes inside
/// this transaction happen exactly once.
///
/// ```no_run
/// # mod idem { pub use {idem_core::*, idem_postgres::{self as postgres, PostgresStore}}; }
/// use idem::{postgres::Inbox, PostgresStore};
///
/// /// Credits an account. After `Ok`, acknowledge the delivery. After an error, have it delivered again.
/// async fn credit(
///     store: &PostgresStore,
///     event: &str,
///     account: i64,
///     amount: i64,
/// ) -> Result<(), Box<dyn std::error::Error>> {
///     let mut tx = store.pool().begin().await?;
///     if store.inbox().once(&mut tx, "ledger", event).await? {
///         let sql = "UPDATE account SET balance = balance + $2 WHERE id = $1";
///         sqlx::query(sql).bind(account).bind(amount).execute(&mut *tx).await?;
///     }
///     store.commit(tx).await?;
///     Ok(())
/// }
/// ```
///
/// # Which id
///
/// Use the id that the producer gave the event, for example the id of an outbox message. Do not use a number
/// of the broker (an offset, a sequence number, a receipt): the same event gets a new number when it is
/// published again.
///
/// # Effects elsewhere
///
/// An email, a payment or a row in another database does not roll back with the marker. For such effects, run
/// an operation with the event's id as the key. See [`Engine::run`](idem_core::Engine::run) and
/// [`Operation::effect`](idem_core::Operation::effect).
///
/// # How long
///
/// A marker is kept for [`Settings::inbox_retention`] after the first delivery, by default 35 days, and then
/// until the next sweep. Until the sweep has deleted the marker, the inbox recognises the event. After that
/// the event is new again. So the retention must be longer than the time in which the broker, or an operator
/// who replays a stream, may deliver an event again ([`Settings::redelivery_horizon`]).
/// [`PostgresStore::check`](crate::PostgresStore::check) warns if it is not. The duplicate windows of brokers
/// last only minutes, so they do not replace an inbox.
///
/// # Order
///
/// An inbox recognises duplicates, not old events. If the order matters, store the event's version in the row
/// that it changes, and ignore events with an older version. Commit the markers of the ignored events too:
///
/// ```no_run
/// # use sqlx::{Postgres, Transaction};
/// /// Returns whether the event was the newest. An older event changes nothing.
/// async fn move_in(
///     tx: &mut Transaction<'_, Postgres>,
///     customer: i64,
///     version: i64,
///     address: &str,
/// ) -> Result<bool, sqlx::Error> {
///     let sql = "UPDATE customer SET address = $3, version = $2 WHERE id = $1 AND version < $2";
///     let done = sqlx::query(sql).bind(customer).bind(version).bind(address).execute(&mut **tx).await?;
///     Ok(done.rows_affected() == 1)
/// }
/// ```
#[derive(Clone)]
pub struct Inbox {
    settings: Arc<Settings>,
    /// A panic leaves the connections usable, and the public type is unwind safe.
    connections: Arc<AssertUnwindSafe<Connections>>,
}

pub(crate) const MARK: &str = "mark the event";

impl Inbox {
    pub(crate) fn of(settings: &Arc<Settings>, connections: &Connections) -> Self {
        Self { settings: Arc::clone(settings), connections: Arc::new(AssertUnwindSafe(connections.clone())) }
    }

    /// Returns whether this is the first delivery of `event` to `consumer`, and marks the event in this
    /// transaction if it is.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_postgres::PostgresStore}; }
    /// # async fn example(store: idem::PostgresStore, event_id: &str) -> Result<(), idem::BoxError> {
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
    /// Each `consumer` name has its own markers, so a renamed consumer starts without any. If another
    /// transaction is processing the same event, the call waits for it, for at most
    /// [`Settings::lock_timeout`]. If that transaction commits, this delivery is not the first. If it rolls
    /// back, this one is.
    ///
    /// Call this before your writes, and once in each transaction: two transactions that mark two events in
    /// opposite orders can deadlock. Use [`once_each`](Self::once_each) for several events. If you roll back
    /// to a savepoint, marker and rows must be on the same side of it.
    ///
    /// # Errors
    /// * `Invalid`: a name is not 1 to 255 bytes without NUL.
    /// * `Unavailable`, for every temporary failure: the transaction can no longer be committed, and nothing
    ///   of it was done, so have the event delivered again.
    ///
    /// You also get `Unavailable` in these cases:
    ///
    /// * The wait for another transaction takes too long.
    /// * Your transaction is above READ COMMITTED, and another delivery of the event was committed after it
    ///   began (SQLSTATE 40001).
    /// * The event is a duplicate, and a synchronous standby has not confirmed its marker.
    ///
    /// # Cancel safety
    /// A dropped call may have marked the event in the transaction. Roll it back.
    ///
    /// # While you rebuild the index
    ///
    /// During a `REINDEX CONCURRENTLY` of the inbox, one of two simultaneous deliveries of an event can fail
    /// with SQLSTATE 23505. That aborts your transaction, so have the event delivered again.
    pub async fn once(
        &self,
        tx: &mut Transaction<'_, Postgres>,
        consumer: &str,
        event: &str,
    ) -> Result<bool, Error> {
        Ok(self.once_each(tx, consumer, &[event]).await?.contains(&true))
    }

    /// [`once`](Self::once) for a batch, in one statement. Returns for each event, in the order given,
    /// whether this is its first delivery. For an event that is in the batch twice, only the first occurrence
    /// can be `true`.
    ///
    /// The events are marked in the order of their ids, so that two batches with the same events do not
    /// deadlock. A batch of a thousand events is a good size. Only the memory for one message to the server
    /// limits it.
    ///
    /// # Errors
    /// As for [`once`](Self::once). After an error no event is marked.
    ///
    /// # Cancel safety
    /// As for [`once`](Self::once).
    pub async fn once_each(
        &self,
        tx: &mut Transaction<'_, Postgres>,
        consumer: &str,
        events: &[&str],
    ) -> Result<Vec<bool>, Error> {
        check_delivery(consumer, events)?;
        if events.is_empty() {
            return Ok(Vec::new());
        }
        let sorted: BTreeSet<&str> = events.iter().copied().collect();
        let distinct = sorted.len();
        let marked =
            self.connections.send_in(tx, Statement::InboxOnce, |query| self.marked(query, consumer, &sorted));
        let row =
            marked.await.map_err(explained)?.pop().ok_or(StoreError::new(StoreErrorKind::Corrupt, MARK))?;
        let first: Vec<String> = Columns::of(&row, MARK).value("fresh")?;
        // The caller acknowledges a duplicate, perhaps without a commit.
        if first.len() < distinct {
            Box::pin(self.connections.confirm_seen(tx, &row)).await.map_err(explained)?;
        }
        Ok(firsts(events, &first))
    }

    /// Binds the values of the statement that marks events.
    pub(crate) fn marked<Q: Bind>(&self, query: Q, consumer: &str, events: &BTreeSet<&str>) -> Q {
        let events: Vec<&str> = events.iter().copied().collect();
        let wait = self.settings.lock_timeout_for(None);
        query.bind(consumer).bind(events).bind(micros(self.settings.inbox_retention)).bind(wait)
    }
}

/// Returns for each event whether it is the first one with a freshly marked id.
pub(crate) fn firsts(events: &[&str], fresh: &[String]) -> Vec<bool> {
    let mut fresh: BTreeSet<&str> = fresh.iter().map(String::as_str).collect();
    events.iter().map(|event| fresh.remove(event)).collect()
}

/// The caller's error shows only what the store could not do, so that text names the usual causes.
pub(crate) fn explained(failure: Failure) -> StoreError {
    let what = match &failure {
        Failure::Locked(_) => "mark the event while another delivery of it, or a lock, holds the inbox",
        Failure::Conflict(_) => "mark the event in a transaction that conflicts with another delivery",
        _ if failure.has_code("42P01") || failure.has_code("3F000") => {
            "mark the event in a transaction whose database has no inbox"
        }
        Failure::Outdated(_) | Failure::Refused(..) | Failure::Other(..) => MARK,
    };
    failure.into_error(what)
}

/// Shows the name of the table.
impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").field("table", &self.settings.beside("inbox")).finish_non_exhaustive()
    }
}
