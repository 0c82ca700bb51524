//! Confirms that the synchronous standbys have everything that a connection has written or seen.
//!
//! A commit is visible without them if its wait was cancelled, its backend was terminated, or the server has
//! restarted. After a cancel its client even gets a success, with a warning that the driver only logs.
//!
//! A pooler chooses the server anew after each commit, so a confirmation also names the server that gives it.

mod positions;
mod queue;

use std::{
    io,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use idem_core::error::StoreErrorKind;
use sqlx::{
    Executor as _, FromRow as _, Row as _,
    postgres::{PgConnection, PgRow},
};
use tokio::time::{Instant, timeout_at};

use crate::connection::{Failure, micros};
use positions::Positions;
use queue::Queue;

/// The number of standbys that a commit waits for.
pub(crate) const NEEDED: &str = "
CASE WHEN current_setting('synchronous_standby_names') = '' THEN 0 ELSE coalesce(
  substring(current_setting('synchronous_standby_names') FROM '([0-9]+)[[:space:]]*[(]')::int, 1) END";

/// Whether this role may send [`CONFIRM`]. Every role may, unless the right was revoked.
pub(crate) const MAY_CONFIRM: &str = "
(SELECT bool_and(has_function_privilege(oid, 'EXECUTE')) FROM pg_proc
 WHERE proname IN ('pg_logical_emit_message', 'pg_stat_get_wal_senders', 'pg_current_wal_flush_lsn'))";

/// The time of the server's start, as [`Origin`] has it.
const STARTED: &str = "('x' || encode(timestamptz_send(pg_postmaster_start_time()), 'hex'))::bit(64)::bigint";

/// The highest position in this column of the senders that as many standbys have reached as a commit needs.
fn reached(lsn: &str) -> String {
    format!(
        "(array_agg({lsn} ORDER BY {lsn} DESC NULLS LAST) FILTER (WHERE sync_state IN ('sync', 'quorum')))[{NEEDED}]"
    )
}

/// A commit waits for the standbys only if its transaction wrote WAL, and then it waits for all WAL before
/// it. The message is rolled back, so logical decoding never delivers it. It is left out if the standbys are
/// seen to be up to date. The whole text is one round trip, which a pooler does not divide.
static CONFIRM: LazyLock<String> = LazyLock::new(|| {
    let reached = reached("lsn");
    let senders = "(SELECT sync_state,
      CASE current_setting('synchronous_commit') WHEN 'remote_write' THEN write_lsn ELSE flush_lsn END AS lsn
      FROM pg_stat_get_wal_senders()) s";
    format!(
        "BEGIN;
         SELECT (pg_current_wal_flush_lsn() - '0/0')::bigint,
           CASE WHEN current_setting('synchronous_commit') IN ('off', 'local')
                THEN set_config('synchronous_commit', 'on', true) END;
         SAVEPOINT confirm;
         SELECT CASE WHEN ({reached} >= pg_current_wal_flush_lsn()) IS NOT TRUE
                     THEN pg_logical_emit_message(true, 'idem', '') IS NULL END FROM {senders};
         ROLLBACK TO confirm;
         COMMIT;
         SELECT ({NEEDED})::bigint, ({reached} - '0/0')::bigint, count(*) - count(sync_state),
           (extract(epoch FROM clock_timestamp() - statement_timestamp()) * 1000000)::bigint,
           {STARTED},
           current_setting('synchronous_commit') <> 'remote_write'
         FROM {senders}"
    )
});

/// A confirmation that takes fewer microseconds is always quick.
const QUICK: i64 = 10_000;

/// The server on which something was committed or read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Origin {
    /// The time of the server's start, which identifies the server.
    pub(crate) started: i64,
    /// Whether the server named standbys at that time. The store may have reached a primary without any
    /// since.
    had_standby: bool,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Unconfirmed {
    #[error("the synchronous standby has not confirmed the commit")]
    Late,
    #[error("Postgres has restarted, or another server is the primary, so the commit is not confirmed")]
    OtherServer { started: i64 },
    #[error(transparent)]
    Failed(#[from] sqlx::Error),
}

impl From<Unconfirmed> for Failure {
    fn from(unconfirmed: Unconfirmed) -> Self {
        let error = match unconfirmed {
            Unconfirmed::Late => io::Error::new(io::ErrorKind::TimedOut, unconfirmed).into(),
            Unconfirmed::OtherServer { .. } => io::Error::other(unconfirmed).into(),
            Unconfirmed::Failed(error) => error,
        };
        Self::Other(StoreErrorKind::Unknown, Arc::new(error))
    }
}

/// Whether a confirmation may wait for that of another transaction, which then covers both commits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sharing {
    Shared,
    Alone,
}

pub(crate) struct Standby {
    /// Whether `synchronous_standby_names` names any standby.
    is_named: AtomicBool,
    /// Whether the store's commits wait for named standbys, and its role may confirm them.
    is_awaited: AtomicBool,
    /// Whether the last commit that waited was confirmed, or needed no confirmation.
    is_confirming: AtomicBool,
    /// The durations in microseconds of the last confirmation that counted as quick, and of the longest that
    /// can.
    usual: AtomicI64,
    longest: i64,
    positions: Positions,
    queue: Queue,
}

impl Standby {
    pub(super) fn new(call_timeout: Duration) -> Self {
        let longest = micros(call_timeout / 10);
        let queue = Queue::new(call_timeout);
        let positions = Positions::default();
        Self {
            is_named: false.into(),
            is_awaited: true.into(),
            is_confirming: false.into(),
            usual: 0.into(),
            longest,
            positions,
            queue,
        }
    }

    /// Learns from a row that has the column [`STANDBYS`](crate::sql::STANDBYS).
    pub(crate) fn note(&self, row: &PgRow) {
        if let Ok(names) = row.try_get::<&str, _>("standbys") {
            self.is_named.store(!names.is_empty(), Relaxed);
        }
    }

    pub(crate) fn set_awaited(&self, is_awaited: bool) {
        self.is_awaited.store(is_awaited, Relaxed);
    }

    pub(crate) fn set_confirming(&self, is_confirming: bool) {
        self.is_confirming.store(is_confirming, Relaxed);
    }

    /// Returns `false` too if the store would not notice that named standbys are away.
    pub(crate) fn is_confirming(&self) -> bool {
        self.is_confirming.load(Relaxed) && (self.is_awaited.load(Relaxed) || !self.is_named.load(Relaxed))
    }

    pub(crate) fn is_synchronous(&self) -> bool {
        self.is_named.load(Relaxed) && self.is_awaited.load(Relaxed)
    }

    /// Describes the server that has this start time, as it is known now.
    pub(crate) fn origin(&self, started: i64) -> Origin {
        Origin { started, had_standby: self.is_named.load(Relaxed) }
    }

    /// Sends nothing if there was and is no synchronous standby. After a failure the connection has to be
    /// closed. Only a connection that `is_direct` reads the positions first, since a pooler may not know the
    /// prepared statement.
    pub(super) async fn confirm(
        &self,
        connection: &mut PgConnection,
        origin: Origin,
        sharing: Sharing,
        is_direct: bool,
        deadline: Instant,
    ) -> Result<(), Unconfirmed> {
        let is_named = origin.had_standby || self.is_named.load(Relaxed);
        if !is_named || !self.is_awaited.load(Relaxed) {
            return Ok(());
        }
        let server = (sharing == Sharing::Shared).then_some(origin.started);
        let own = async {
            if is_direct && self.positions.confirm(connection, origin.started).await {
                return Ok(Some(origin.started));
            }
            let covered = self.repeat(connection, origin).await?;
            self.positions.set_visible(covered.is_some());
            Ok(covered)
        };
        let shared = Box::pin(self.queue.share(server, own));
        timeout_at(deadline, shared).await.unwrap_or(Err(Unconfirmed::Late))
    }

    /// The wait of a confirmation can be cancelled too. The standbys' WAL positions reveal a cancel. If the
    /// positions are hidden from this role, only a quick confirmation counts, since a cancel is aimed at a
    /// commit that hangs. The limit grows, so that a standby that has become slower still counts.
    ///
    /// Returns the server's start time if the positions show a flush, which is enough for every role and
    /// setting.
    async fn repeat(
        &self,
        connection: &mut PgConnection,
        origin: Origin,
    ) -> Result<Option<i64>, Unconfirmed> {
        let mut quick = (self.usual.load(Relaxed) * 3).max(QUICK);
        loop {
            let rows = connection.fetch_all(CONFIRM.as_str()).await?;
            let [first, _, last] = rows.as_slice() else { return Err(sqlx::Error::RowNotFound.into()) };
            let (needed, reached, hidden, took, started, is_flushed) =
                <(i64, Option<i64>, i64, i64, i64, bool)>::from_row(last)?;
            if started != origin.started {
                return Err(Unconfirmed::OtherServer { started });
            }
            if needed == 0 || reached >= Some(first.try_get(0)?) {
                return Ok(is_flushed.then_some(started));
            }
            if hidden >= needed && took <= quick.min(self.longest) {
                self.usual.store(took, Relaxed);
                return Ok(None);
            }
            quick = quick.saturating_add(quick / 2);
        }
    }
}
