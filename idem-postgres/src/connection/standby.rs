//! Confirms that the synchronous standbys have everything that a connection has written or seen.
//!
//! A commit is visible without them if its wait was cancelled, its backend was terminated, or the server has
//! restarted. After a cancel its client even gets a success, with a warning that the driver only logs.

use std::{
    io,
    sync::{
        Arc, LazyLock,
        atomic::{
            AtomicBool, AtomicI64, AtomicU64,
            Ordering::{Relaxed, SeqCst},
        },
    },
    time::Duration,
};

use idem_core::error::StoreErrorKind;
use sqlx::{
    Executor as _, FromRow as _, Row as _,
    postgres::{PgConnection, PgRow},
};
use tokio::{
    sync::Mutex,
    time::{Instant, timeout, timeout_at},
};

use super::{Failure, micros};

/// The number of standbys that a commit waits for.
pub(crate) const NEEDED: &str = "
CASE WHEN current_setting('synchronous_standby_names') = '' THEN 0 ELSE coalesce(
  substring(current_setting('synchronous_standby_names') FROM '([0-9]+)[[:space:]]*[(]')::int, 1) END";

/// Whether this role may send [`CONFIRM`]. Every role may, unless the right was revoked.
pub(crate) const MAY_CONFIRM: &str = "
(SELECT bool_and(has_function_privilege(oid, 'EXECUTE')) FROM pg_proc
 WHERE proname IN ('pg_logical_emit_message', 'pg_stat_get_wal_senders', 'pg_current_wal_flush_lsn'))";

/// A commit waits for the standbys only if its transaction wrote WAL, and then it waits for all WAL before it.
/// The message is rolled back, so logical decoding never delivers it. It is left out if the standbys are seen to
/// be up to date. The whole text is one round trip, which a pooler does not divide.
static CONFIRM: LazyLock<String> = LazyLock::new(|| {
    let reached = format!(
        "(array_agg(lsn ORDER BY lsn DESC NULLS LAST) FILTER (WHERE sync_state IN ('sync', 'quorum')))[{NEEDED}]"
    );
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
           (extract(epoch FROM clock_timestamp() - statement_timestamp()) * 1000000)::bigint FROM {senders}"
    )
});

/// A confirmation that takes fewer microseconds is always quick.
const QUICK: i64 = 10_000;

/// The longest wait for the confirmations of others, whose connection may be silent, or whose standby far away.
const SHARE_WITHIN: Duration = Duration::from_millis(20);

#[derive(Debug, thiserror::Error)]
#[error("the synchronous standby has not confirmed the commit")]
struct Unconfirmed;

pub(crate) struct Standby {
    is_named: AtomicBool,
    /// Whether the store's commits wait for named standbys, and its role may confirm them.
    is_awaited: AtomicBool,
    /// The last confirmation that counted, and the longest that can, in microseconds.
    usual: AtomicI64,
    longest: i64,
    /// Numbers the confirmations as they begin.
    begun: AtomicU64,
    /// Locked while a confirmation is under way.
    last: Mutex<Confirmed>,
}

#[derive(Default)]
struct Confirmed {
    /// Stands for the server.
    started: i64,
    number: u64,
}

impl Standby {
    pub(super) fn new(call_timeout: Duration) -> Self {
        let longest = micros(call_timeout / 10);
        Self {
            is_named: false.into(),
            is_awaited: true.into(),
            usual: 0.into(),
            longest,
            begun: 0.into(),
            last: Mutex::default(),
        }
    }

    /// Learns from a row that has the column [`STANDBYS`](crate::sql::STANDBYS).
    pub(super) fn note(&self, row: &PgRow) {
        if let Ok(names) = row.try_get::<&str, _>("standbys") {
            self.is_named.store(!names.is_empty(), Relaxed);
        }
    }

    pub(super) fn set_awaited(&self, is_awaited: bool) {
        self.is_awaited.store(is_awaited, Relaxed);
    }

    pub(crate) fn is_synchronous(&self) -> bool {
        self.is_named.load(Relaxed) && self.is_awaited.load(Relaxed)
    }

    /// Sends nothing if there is no synchronous standby. After a failure the connection has to be closed.
    pub(super) async fn confirm(
        &self,
        connection: &mut PgConnection,
        started: i64,
        until: Instant,
    ) -> Result<(), Failure> {
        if !self.is_synchronous() {
            return Ok(());
        }
        let late = |_| Err(io::Error::new(io::ErrorKind::TimedOut, Unconfirmed).into());
        let shared = Box::pin(self.share(started, self.repeat(connection)));
        let confirmed = timeout_at(until, shared).await.unwrap_or_else(late);
        confirmed.map_err(|error| Failure::Is(StoreErrorKind::Unknown, Arc::new(error)))
    }

    /// Runs `own`, unless a confirmation that begins after this call succeeds on the same server. That one
    /// covers all WAL before it.
    async fn share<E>(&self, started: i64, own: impl Future<Output = Result<(), E>> + Send) -> Result<(), E> {
        let earlier = self.begun.load(SeqCst);
        let last = timeout(SHARE_WITHIN, self.last.lock()).await;
        if last.as_ref().is_ok_and(|last| last.started == started && last.number > earlier) {
            return Ok(());
        }
        let number = self.begun.fetch_add(1, SeqCst) + 1;
        own.await?;
        if let Ok(mut last) = last {
            *last = Confirmed { started, number };
        }
        Ok(())
    }

    /// The wait of a confirmation can be cancelled too. The standbys' positions show it. If they are hidden from
    /// this role, only a quick confirmation counts, since a cancel is aimed at a commit that hangs. The limit
    /// grows, so that a standby that has become slower still counts.
    async fn repeat(&self, connection: &mut PgConnection) -> Result<(), sqlx::Error> {
        let mut quick = (self.usual.load(Relaxed) * 3).max(QUICK);
        loop {
            let rows = connection.fetch_all(CONFIRM.as_str()).await?;
            let [first, _, last] = rows.as_slice() else { return Err(sqlx::Error::RowNotFound) };
            let (needed, reached, hidden, took) = <(i64, Option<i64>, i64, i64)>::from_row(last)?;
            if needed == 0 || reached >= Some(first.try_get(0)?) {
                return Ok(());
            }
            if hidden >= needed && took <= quick.min(self.longest) {
                self.usual.store(took, Relaxed);
                return Ok(());
            }
            quick = quick.saturating_add(quick / 2);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures_util::future::join_all;
    use tokio::{task::yield_now, time::sleep_until};

    use super::*;

    /// All callers but the first arrive during its confirmation. Each has a server, and the result of its own
    /// confirmation. Returns whether each has sent that, and what it was told.
    async fn together(callers: &[(i64, Result<(), ()>)]) -> Vec<(bool, Result<(), ()>)> {
        let standby = &Standby::new(Duration::from_secs(5));
        join_all(callers.iter().map(|&(server, result)| async move {
            let mut has_sent = false;
            let own = async {
                has_sent = true;
                yield_now().await;
                result
            };
            let told = standby.share(server, own).await;
            (has_sent, told)
        }))
        .await
    }

    const SENT: (bool, Result<(), ()>) = (true, Ok(()));
    const COVERED: (bool, Result<(), ()>) = (false, Ok(()));

    #[tokio::test(start_paused = true)]
    async fn callers_share_the_next_confirmation_and_not_the_one_under_way() {
        assert_eq!(together(&[(1, Ok(())); 4]).await, [SENT, SENT, COVERED, COVERED]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_confirmation_covers_nobody() {
        let callers = [(1, Ok(())), (1, Err(())), (1, Ok(())), (1, Ok(()))];
        assert_eq!(together(&callers).await, [SENT, (true, Err(())), SENT, COVERED]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_confirmation_of_the_next_primary_covers_no_commit_of_the_last() {
        let callers = [(2, Ok(())), (2, Ok(())), (1, Err(()))];
        assert_eq!(together(&callers).await, [SENT, SENT, (true, Err(()))]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_does_not_hold_the_others() {
        let standby = Standby::new(Duration::from_secs(5));
        tokio::select! {
            biased;
            _ = standby.share::<()>(1, pending()) => unreachable!(),
            told = standby.share(1, async { Err("its own") }) => assert_eq!(told, Err("its own")),
            () = sleep_until(Instant::now() + SHARE_WITHIN * 2) => panic!("it still waits"),
        }
    }
}
