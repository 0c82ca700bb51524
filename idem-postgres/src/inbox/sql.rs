//! The SQL statements of the inbox, each with the reason why it is atomic.

use sqlx::{AssertSqlSafe, SqlSafeStr as _, SqlStr};

use crate::connection::{BACKEND, STANDBYS};

/// The statements of one inbox.
#[derive(Clone, Debug)]
pub(crate) struct Sql {
    pub(crate) once: SqlStr,
    pub(crate) sweep: SqlStr,
}

impl Sql {
    /// `inbox` is a quoted, schema-qualified name.
    pub(crate) fn of(inbox: &str) -> Self {
        let sql = |template: &str| AssertSqlSafe(template.replace("{inbox}", inbox)).into_sql_str();
        let once = ONCE.replace("{backend}", BACKEND).replace("{standbys}", STANDBYS);
        Self { once: sql(&once), sweep: sql(SWEEP) }
    }

    /// Each with its name.
    pub(crate) fn each(&self) -> [(&'static str, &str); 2] {
        [("inbox_once", self.once.as_str()), ("inbox_sweep", self.sweep.as_str())]
    }
}

/// Marks the events `$2` for the consumer `$1`, and returns those that were not marked before.
///
/// Atomic because the primary key decides which insert wins. If another transaction has inserted a row without committing it, the
/// statement waits until the row is committed or free. At READ COMMITTED an existing row is not returned. At higher levels a row
/// that was committed after the transaction's snapshot causes a 40001. All callers insert in the same order, so that two batches
/// never deadlock.
///
/// It runs in the caller's transaction, so it restores the `lock_timeout` that it found. After an error, the rollback of the
/// transaction or the savepoint restores it. `was` is read first, since `t` reads from it, and `n` is complete before the last
/// line restores the value.
const ONCE: &str = "
WITH was AS MATERIALIZED (SELECT current_setting('lock_timeout') AS lock_timeout),
t AS MATERIALIZED (
  SELECT set_config('lock_timeout', $4, true) AS lock_timeout, clock_timestamp() AS now
  FROM was WHERE was.lock_timeout IS NOT NULL),
ins AS (
  INSERT INTO {inbox} (consumer, event, received_at, expires_at)
  SELECT $1, e.event, t.now, t.now + $3 * interval '1 microsecond'
  FROM t, unnest($2::text[]) WITH ORDINALITY AS e (event, place)
  WHERE t.lock_timeout IS NOT NULL
  ORDER BY e.place
  ON CONFLICT (consumer, event) DO NOTHING
  RETURNING event),
n AS MATERIALIZED (SELECT coalesce(array_agg(event), ARRAY[]::text[]) AS fresh FROM ins)
SELECT n.fresh, set_config('lock_timeout', was.lock_timeout, true) AS lock_timeout, {backend}, {standbys} FROM n, was";

/// Deletes at most `$1` expired rows, the oldest first.
///
/// Atomic like the sweep of the keys: picked rows are locked, locked rows are skipped, and the DELETE checks the condition again,
/// so that it spares a new row that replaced a picked one.
const SWEEP: &str = "
WITH t AS MATERIALIZED (SELECT clock_timestamp() AS now),
p AS MATERIALIZED (
  SELECT consumer, event FROM {inbox}
  WHERE expires_at > '-infinity' AND expires_at <= (SELECT now FROM t)
  ORDER BY expires_at LIMIT $1 FOR UPDATE SKIP LOCKED),
d AS (
  DELETE FROM {inbox} i USING p, t
  WHERE i.consumer = p.consumer AND i.event = p.event AND i.expires_at <= t.now
  RETURNING 1)
SELECT count(*) AS swept FROM d";
