//! The lists and counts of the console. They use the indexes that the sweep and the claim need anyway.

use idem_core::store::__private::{ANSWERED, SEALED};

use super::{
    Form,
    outbox::FAST_START,
    rules::{RECORD, micros, time},
};

/// The records of `from` that match a filter: the earliest start `$1`, the cursor `$2` and `$3`, the state
/// `$4`, the scope `$5`, the fingerprint `$6` and the limit `$9`. With `$10`, it leaves out answered records.
///
/// The route is `$7`, and `$8` is the route as JSON. The start of a long journal is in another table, so the
/// caller checks the route of such a record. If `from` is the table itself, the statement reads the index on
/// `created_at` backwards.
pub(super) fn matching(from: &str) -> String {
    let (since, before) = (time("$1::bigint"), time("$2::bigint"));
    format!(
        "SELECT {RECORD}
FROM {from} k
WHERE k.created_at >= {since} AND (k.created_at, k.operation) < ({before}, $3)
  AND k.status = coalesce($4, k.status) AND k.scope = coalesce($5, k.scope) AND k.fingerprint = coalesce($6, k.fingerprint)
  AND (NOT $10::bool OR k.recovery_point IS DISTINCT FROM '{ANSWERED}')
  AND ($7::text IS NULL OR k.request_route IN ($7, '{SEALED}' || $7) OR substr(k.recovery_data, 1, 1) = decode('00', 'hex')
    OR position(convert_to($8, 'UTF8') IN k.recovery_data) > 0)
ORDER BY k.created_at DESC, k.operation DESC LIMIT $9"
    )
}

/// Reads the whole scope by the primary key. `OFFSET 0` keeps the planner from the index on `created_at`.
pub(super) fn in_scope(table: &str) -> String {
    matching(&format!("(SELECT * FROM {table} WHERE scope = $5 OFFSET 0)"))
}

pub(super) fn in_progress(table: &str, late: &str, form: Form) -> String {
    matching(&maybe_in_progress(table, late, form))
}

/// A subquery with every operation in progress, and few others. The sweep has set `is_late` on those that
/// were created before its cursor `looked_until`, and all newer records are read.
fn maybe_in_progress(table: &str, late: &str, form: Form) -> String {
    let looked_until = format!("coalesce((SELECT min(looked_until) FROM {late}), '-infinity')");
    match form {
        Form::Local => format!(
            "(SELECT * FROM {table} WHERE is_late AND created_at > '-infinity' AND created_at < {looked_until}
  UNION ALL SELECT * FROM {table} WHERE created_at >= {looked_until} AND created_at < 'infinity')"
        ),
        Form::Citus => format!("(SELECT * FROM {table} WHERE ended_at IS NULL)"),
    }
}

/// Finds the earliest creation time that a page has to read: that of the record which comes `$3` records
/// before the time `$2`. Returns no row if that is before the time `$1`.
pub(super) fn window(table: &str) -> String {
    let (since, before) = (time("$1::bigint"), time("$2::bigint"));
    format!(
        "SELECT {} FROM (
  SELECT created_at FROM {table} WHERE created_at >= {since} AND created_at < {before}
  ORDER BY created_at DESC OFFSET $3 LIMIT 1) k",
        micros("created_at")
    )
}

sql! {
    /// Counts the records of the scope `$1`, up to `$2`.
    count_scope(table) "SELECT count(*) AS records FROM (SELECT 1 FROM {table} WHERE scope = $1 LIMIT $2) k"
}

pub(super) fn count_begun(table: &str) -> String {
    let (since, before) = (time("$1::bigint"), time("$2::bigint"));
    format!("SELECT count(*) AS records FROM {table} WHERE created_at >= {since} AND created_at < {before}")
}

/// Counts the running operations, and the states of the newest `$1` records.
pub(super) fn count_states(table: &str, late: &str, form: Form) -> String {
    format!(
        "
SELECT count(*) AS newest,
  count(CASE WHEN status = 'completed' THEN 1 END) AS completed, count(CASE WHEN status = 'failed' THEN 1 END) AS failed,
  (SELECT count(*) FROM {} k
   WHERE k.status = 'in_progress' AND k.lease_until > statement_timestamp()) AS running
FROM (SELECT status FROM {table} WHERE created_at > 'epoch' ORDER BY created_at DESC LIMIT $1) n",
        maybe_in_progress(table, late, form)
    )
}

/// The messages of the operation `$1`. No index leads to them, so it reads the newest `$2` of each state.
pub(super) fn messages_of(outbox: &str) -> String {
    let times = ["created_at", "due_at", "published_at", "expires_at", "dead_at"].map(micros).join(",\n  ");
    let newest = [
        ("published_at IS NULL AND dead_at IS NULL", "created_at"),
        ("dead_at IS NOT NULL", "dead_at"),
        ("published_at IS NOT NULL", "expires_at"),
    ]
    .map(|(state, order)| {
        format!("(SELECT id, operation FROM {outbox} WHERE {state} ORDER BY {order} DESC LIMIT $2)")
    })
    .join("\n  UNION ALL ");
    format!(
        "
SELECT id, seq, operation, topic, order_key, content_type, ''::bytea AS headers, ''::bytea AS payload, token, tries, error,
  {times}
FROM {outbox} WHERE id = ANY (ARRAY(SELECT id FROM ({newest}) m WHERE operation = $1))
ORDER BY seq LIMIT 100"
    )
}

/// Lists at most `$6` jobs among the next `$5` messages of this state, after the time `$1`, the position `$2`
/// and the id `$3`. Unless `$4` is null, they have that topic. The last message of the window is returned
/// even if it is not wanted, since the next page begins there.
pub(super) fn jobs(outbox: &str, state: &str, column: &str) -> String {
    let times = ["created_at", "due_at", "published_at", "expires_at", "dead_at"].map(micros).join(",\n  ");
    let after = time("$1::bigint");
    format!(
        "
SELECT id, seq, operation, topic, order_key, content_type, ''::bytea AS headers, ''::bytea AS payload, token, tries, error,
  {times}, is_wanted, is_last, {FAST_START}
FROM (
  SELECT *, content_type LIKE 'application/vnd.idem.job.%' AND ($4::text IS NULL OR topic = $4) AS is_wanted,
    row_number() OVER (ORDER BY {column}, seq, id ROWS UNBOUNDED PRECEDING) = $5 AS is_last
  FROM {outbox} WHERE {state} AND ({column}, seq, id) > ({after}, $2, $3)
  ORDER BY {column}, seq, id LIMIT $5) w
WHERE is_wanted OR is_last ORDER BY w.{column}, w.seq, w.id LIMIT (SELECT $6::bigint)"
    )
}

/// Lists at most `$2` events with an error, among the oldest `$1` waiting messages.
pub(super) fn failing_events(outbox: &str) -> String {
    let times = ["created_at", "due_at", "published_at", "expires_at", "dead_at"].map(micros).join(",\n  ");
    format!(
        "
SELECT id, seq, operation, topic, order_key, content_type, ''::bytea AS headers, ''::bytea AS payload, token, tries, error,
  {times}
FROM (SELECT * FROM {outbox} WHERE published_at IS NULL AND dead_at IS NULL ORDER BY created_at LIMIT $1) w
WHERE error IS NOT NULL AND content_type NOT LIKE 'application/vnd.idem.job.%' ORDER BY w.created_at LIMIT $2"
    )
}
