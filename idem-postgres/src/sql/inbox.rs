//! The SQL statements of the inbox, each with the reason why it is atomic.

use super::{
    BACKEND, STANDBYS,
    text::{Parameters, Text},
};

pub(super) const ONCE_TYPES: [&str; 4] = ["text", "text[]", "int8", "text"];

/// Inserts markers of the events `$2` for the consumer `$1`, and returns as `fresh` the events that had none.
/// `$3` is the retention, and `$4` is the lock timeout.
///
/// Atomic because the primary key decides which insert wins. If another transaction has inserted a row
/// without committing it, the statement waits until the row is committed or free. At READ COMMITTED an
/// existing row is not returned. At higher levels a row that was committed after the transaction's snapshot
/// causes a 40001. All callers insert in the same order, so that two batches never deadlock.
///
/// It runs in the caller's transaction, so it restores the `lock_timeout` that it found. After an error, the
/// rollback of the transaction or the savepoint restores it. `was` is read first, since `t` reads from it,
/// and `n` is complete before the last line restores the value.
pub(super) fn once(inbox: &str, parameters: Parameters) -> Text {
    let [consumer, events, retention, wait] = parameters.from(1, ONCE_TYPES);
    let with = format!(
        "
WITH was AS MATERIALIZED (SELECT current_setting('lock_timeout') AS lock_timeout),
t AS MATERIALIZED (
  SELECT set_config('lock_timeout', {wait}, true) AS lock_timeout, clock_timestamp() AS now
  FROM was WHERE was.lock_timeout IS NOT NULL),
ins AS (
  INSERT INTO {inbox} (consumer, event, received_at, expires_at)
  SELECT {consumer}, e.event, t.now, t.now + {retention} * interval '1 microsecond'
  FROM t, unnest({events}::text[]) WITH ORDINALITY AS e (event, place)
  WHERE t.lock_timeout IS NOT NULL
  ORDER BY e.place
  ON CONFLICT (consumer, event) DO NOTHING
  RETURNING event),
n AS MATERIALIZED (SELECT coalesce(array_agg(event), ARRAY[]::text[]) AS fresh FROM ins)"
    );
    let select = format!(
        "SELECT n.fresh, set_config('lock_timeout', was.lock_timeout, true) AS lock_timeout, {BACKEND}, {STANDBYS} FROM n, was"
    );
    Text::query(with, select)
}

sql! {
    /// Deletes at most `$1` expired rows, the oldest first.
    ///
    /// Atomic like the sweep of the keys: picked rows are locked, locked rows are skipped, and the DELETE
    /// checks the condition again, so that it spares a new row that replaced a picked one.
    sweep(inbox) "
WITH t AS MATERIALIZED (SELECT clock_timestamp() AS now),
p AS MATERIALIZED (
  SELECT consumer, event FROM {inbox}
  WHERE expires_at > '-infinity' AND expires_at <= (SELECT now FROM t)
  ORDER BY expires_at LIMIT $1 FOR UPDATE SKIP LOCKED),
d AS (
  DELETE FROM {inbox} i USING p, t
  WHERE i.consumer = p.consumer AND i.event = p.event AND i.expires_at <= t.now
  RETURNING 1)
SELECT count(*) AS swept FROM d"
}
