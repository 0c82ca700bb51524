//! `KeyStore` for Postgres, over one connection pool.

use std::{
    fmt,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use async_trait::async_trait;
use idem_core::{
    KeyStore, StoredResponse,
    error::{StoreError, StoreErrorKind},
    store::{
        Claim, ClaimOutcome, ClaimRequest, RecoveryPoint, Repeat,
        state::{check_claim, check_renewal, check_span},
    },
};
use sqlx::{
    SqlStr,
    postgres::{PgPool, PgPoolOptions},
};
use uuid::Uuid;

use crate::{
    call::{ATTEMPTS, Bound, Call},
    claim,
    error::connecting,
    group::{End, Groups, Mark, Seek, repetition},
    inbox::Inbox,
    outbox::Outbox,
    parts::{Parts, Split},
    row::{Columns, bigint, micros},
    schema,
    sessions::Sessions,
    settings::Settings,
    sql::Sql,
};

/// Stores idempotency keys in a Postgres table. Clones share their connections.
///
/// # Cancel safety
///
/// A dropped call may still take effect. Its connection is closed and not reused, so that it cannot delay another call.
#[derive(Clone)]
pub struct PostgresStore {
    pub(crate) pool: PgPool,
    pub(crate) settings: Settings,
    pub(crate) sessions: Sessions,
    pub(crate) groups: Groups,
    pub(crate) sql: Arc<Sql>,
    pub(crate) parts: Arc<Parts>,
    pub(crate) inbox: Inbox,
    pub(crate) outbox: Outbox,
    /// Counts the sweeps; selects the table that the next one begins with.
    pub(crate) next_table: Arc<AtomicUsize>,
}

impl PostgresStore {
    /// Creates a store over your pool, with the default [`Settings`].
    ///
    /// # Errors
    /// As for [`with`](Self::with).
    pub async fn new(pool: PgPool) -> Result<Self, StoreError> {
        Self::with(pool, Settings::new()).await
    }

    /// Creates a store over your pool, and finds the schema of its tables.
    ///
    /// This is the schema that [`Settings::schema`] names; then the call does not ask the server. Otherwise it is the schema of the
    /// search path that has the tables already, or, without tables, the first schema of the search path. Every statement names
    /// this schema, so a search path that changes later cannot lead to other tables.
    ///
    /// # Errors
    /// `Invalid` if several schemas have such tables, or one outside the search path: name the right one with
    /// [`Settings::schema`]. Also if the search path has no schema. `Unavailable`, `Unknown`: call it again.
    pub async fn with(pool: PgPool, settings: Settings) -> Result<Self, StoreError> {
        let sessions = Sessions::new(&pool, &settings);
        let settings = schema::settled(&sessions, settings).await?;
        let sql =
            Arc::new(Sql::of(&settings.qualified(), &settings.beside("late"), &settings.beside("decision")));
        let names = sessions.names();
        let (inbox, outbox) = (Inbox::of(&settings, names), Outbox::of(&settings, names));
        let groups = Groups::new(&sessions, &settings);
        let parts = Arc::new(Parts::of(&settings, &sql));
        Ok(Self { pool, settings, sessions, groups, sql, parts, inbox, outbox, next_table: Arc::default() })
    }

    /// Connects a store that has its own pool of at most 32 connections.
    ///
    /// # Errors
    /// `Unavailable` if no connection can be made. `Invalid` if the URL is malformed, or if the server refuses the user or the
    /// database in it. Also as for [`with`](Self::with).
    pub async fn connect(url: &str) -> Result<Self, StoreError> {
        let options = PgPoolOptions::new().max_connections(32).acquire_timeout(Duration::from_secs(5));
        Self::new(options.connect(url).await.map_err(connecting)?).await
    }

    /// The connection pool, for your own statements.
    pub fn pool(&self) -> &PgPool {
        &self.pool
    }

    /// The name and the text of every statement, to measure and prepare them by hand. Not a stable interface.
    #[doc(hidden)]
    pub fn statements(&self) -> Vec<(&'static str, String)> {
        let own = self.sql.each().into_iter().chain(self.parts.sql.each()).chain(self.groups.statements());
        let all = own.chain(self.inbox.statements()).chain(self.outbox.statements());
        all.map(|(name, text)| (name, text.to_owned())).collect()
    }

    /// Sends every call in a group that can go in one, to test the groups. Not a stable interface.
    #[doc(hidden)]
    pub fn always_group(&self) {
        self.sessions.always_group();
    }

    /// Sends every statement as behind a pooler that does not track names. Not a stable interface.
    #[doc(hidden)]
    pub fn without_names(&self) {
        self.sessions.without_names();
    }

    /// Sends a fenced write and turns its verdict into a result. No row means that the fence is not current.
    pub(crate) async fn write<'q>(
        &self,
        operation: &'static str,
        sql: &SqlStr,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<(), StoreError> {
        if self.try_write(operation, sql, bind).await? {
            return Ok(());
        }
        Err(StoreError::new(StoreErrorKind::Corrupt, operation))
    }

    /// Returns `false` if nothing was written because a part of a long point does not follow the last one.
    async fn try_write<'q>(
        &self,
        operation: &'static str,
        sql: &SqlStr,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<bool, StoreError> {
        let call = Call::start(self, operation);
        for _ in 0..ATTEMPTS {
            let rows = call.answer(sql, &bind).await?;
            let Some(row) = rows.first() else {
                return Err(StoreError::new(StoreErrorKind::ClaimLost, operation));
            };
            match (operation, Columns::of(row, operation).value::<&str>("verdict")?) {
                (_, "written" | "same") | ("complete", "completed") | ("release", "failed") => {
                    return Ok(true);
                }
                (_, "gap") => return Ok(false),
                (_, "too_late") => return Err(StoreError::new(StoreErrorKind::TooLate, operation)),
                (_, "used") => {
                    return Err(StoreError::new(StoreErrorKind::Invalid, operation)
                        .because("the checkpoint's number is already used"));
                }
                (_, "open") => {
                    return Err(StoreError::new(StoreErrorKind::Invalid, operation)
                        .because("an effect has no recorded result"));
                }
                (_, "lost" | "completed" | "failed") => {
                    return Err(StoreError::new(StoreErrorKind::ClaimLost, operation));
                }
                // The row changed while the statement waited for it.
                (_, "in_progress") => tokio::task::yield_now().await,
                _ => return Err(Columns::of(row, operation).corrupt("the record's state is unknown")),
            }
        }
        Err(StoreError::new(StoreErrorKind::Unavailable, operation)
            .because("the record changed in every attempt"))
    }
}

/// Binds the key and the fence of a write, `$1` to `$4`, and the lock timeout, `$5`.
pub(crate) fn fenced<'q>(query: Bound<'q>, claim: &Claim, lock_timeout: &str) -> Bound<'q> {
    query
        .bind(claim.id().scope().as_str().to_owned())
        .bind(claim.id().key().as_str().to_owned())
        .bind(Uuid::from_bytes(claim.fence().operation.to_bytes()))
        .bind(bigint(claim.fence().token))
        .bind(lock_timeout.to_owned())
}

/// Binds the values of a checkpoint, `$6` to `$10`.
pub(crate) fn checkpointed<'q>(
    query: Bound<'q>,
    point: &RecoveryPoint,
    data: &[u8],
    repeat: Repeat,
) -> Bound<'q> {
    let (name, window) = repetition(repeat);
    query
        .bind(bigint(point.checkpoint()))
        .bind(point.name().to_owned())
        .bind(data)
        .bind(name)
        .bind(micros(window))
}

/// Binds the answer and its retention, `$6` to `$9`.
pub(crate) fn completed<'q>(query: Bound<'q>, response: &StoredResponse, retention: Duration) -> Bound<'q> {
    query
        .bind(i16::try_from(response.status()).unwrap_or(i16::MAX))
        .bind(response.encode_headers().to_vec())
        .bind(response.body().to_vec())
        .bind(micros(retention))
}

#[async_trait]
impl KeyStore for PostgresStore {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        check_claim(request)?;
        let alone = async { claim::claim(self, request).await.map(Some) };
        let outcome = self.groups.claims.send("claim", || Seek::new(request, true), alone).await?;
        outcome.ok_or_else(|| StoreError::new(StoreErrorKind::Corrupt, "claim"))
    }

    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>, StoreError> {
        check_claim(request)?;
        self.groups.looks.send("look", || Seek::new(request, false), claim::look(self, request)).await
    }

    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<(), StoreError> {
        check_renewal(lease)?;
        let wait = self.settings.lock_timeout_for((!lease.is_zero()).then_some(lease));
        self.write("renew", &self.sql.renew, |query| fenced(query, claim, &wait).bind(micros(lease))).await
    }

    async fn checkpoint(
        &self,
        claim: &Claim,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), StoreError> {
        if let Repeat::Until(window) = repeat {
            check_span("checkpoint", "window", window)?;
        }
        let wait = self.settings.lock_timeout_for(None);
        if self.splits("checkpoint", point).await? {
            for start in Split::starts(point) {
                let split = Split::of(point, claim, start);
                let bind = |query| split.bind(fenced(query, claim, &wait), point, repeat);
                if self.try_write("checkpoint", &self.parts.sql.checkpoint, bind).await? {
                    return Ok(());
                }
            }
        }
        let alone = self.write("checkpoint", &self.sql.checkpoint, |query| {
            checkpointed(fenced(query, claim, &wait), point, point.data(), repeat)
        });
        // The time of a repeated mark is judged on the locked row.
        if repeat == Repeat::Again {
            return alone.await;
        }
        self.groups.marks.send("checkpoint", || Mark::new(claim, point, repeat), alone).await
    }

    async fn complete(
        &self,
        claim: &Claim,
        response: &StoredResponse,
        retention: Duration,
    ) -> Result<(), StoreError> {
        check_span("complete", "retention", retention)?;
        let wait = self.settings.lock_timeout_for(None);
        let alone = self.write("complete", &self.sql.complete, |query| {
            completed(fenced(query, claim, &wait), response, retention)
        });
        self.groups.ends.send("complete", || End::new(claim, response, retention), alone).await
    }

    async fn release(&self, claim: &Claim, retention: Duration) -> Result<(), StoreError> {
        check_span("release", "retention", retention)?;
        let wait = self.settings.lock_timeout_for(None);
        self.write("release", &self.sql.release, |query| fenced(query, claim, &wait).bind(micros(retention)))
            .await
    }

    async fn ended(&self, _claim: &Claim) {}

    fn max_recovery_data(&self) -> usize {
        self.parts.max_data()
    }
}

/// Shows the name of the table, and nothing of the server's address.
impl fmt::Debug for PostgresStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresStore").field("table", &self.settings.qualified()).finish_non_exhaustive()
    }
}
