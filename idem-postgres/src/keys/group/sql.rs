//! The statements of groups.
//!
//! Each takes arrays, one row for each call. The planner cannot turn the `LEFT JOIN` round, so each key is looked up by the primary
//! key, however large the table is. Rows are written in the order of their keys, so two groups cannot wait for each other. A group
//! waits at most 50 ms for a row that another transaction holds. Then nothing was done, and each call goes alone.

use sqlx::{AssertSqlSafe, SqlSafeStr as _, SqlStr};

use crate::{
    connection::STANDBYS,
    keys::sql::{BEGUN, JUDGE},
};

fn sql(template: &str, table: &str) -> SqlStr {
    let text = template
        .replace("{begin}", "WITH t AS MATERIALIZED (SELECT set_config('lock_timeout', '50ms', true) AS lock_timeout, clock_timestamp() AS now)")
        .replace("{begun}", BEGUN).replace("{standbys}", STANDBYS)
        .replace("{judge}", &JUDGE.replace("$3", "k.by").replace("$5::bytea[]", "ARRAY[k.print]"))
        .replace("{table}", table);
    AssertSqlSafe(text).into_sql_str()
}

/// Claims, and looks, which insert nothing. The same judgement as for a single claim.
///
/// Only keys that the snapshot does not show are inserted, because an insert would wait for any transaction that holds the key's row.
/// A key that another transaction has inserted meanwhile returns no row.
pub(super) fn seeks(table: &str) -> SqlStr {
    sql(
        "{begin},
f AS MATERIALIZED (
  SELECT r.n, r.is_claim, r.scope, r.key, r.new, r.attempt AS by, r.fingerprint AS print, r.lease, r.retention, r.route, r.data, r.name,
    r.point, r.journal, r.span,
    k.status, k.operation, k.attempt, k.token, k.fingerprint, k.lease_until, k.repeat_until, k.expires_at,
    k.response_code, k.response_headers, k.response_body
  FROM t CROSS JOIN unnest($1::text[], $2::text[], $3::uuid[], $4::uuid[], $5::bytea[], $6::bigint[], $7::bigint[], $8::text[], $9::bytea[], $10::bool[],
      $11::text[], $12::text[], $13::bytea[], $14::bigint[])
    WITH ORDINALITY AS r (scope, key, new, attempt, fingerprint, lease, retention, route, data, is_claim, name, point, journal, span, n)
  LEFT JOIN {table} k ON k.scope = r.scope AND k.key = r.key
  WHERE t.lock_timeout IS NOT NULL),
ins AS (
  INSERT INTO {table} ({begun}, recovery_point, recovery_data)
  SELECT f.scope, f.key, f.new, f.by, 1, f.print, 'in_progress', 1, num_nonnulls(f.point), t.now, t.now + f.lease * interval '1 microsecond',
    CASE WHEN f.point IS NULL THEN 'infinity' ELSE coalesce(t.now + f.span * interval '1 microsecond', '-infinity') END,
    t.now, t.now + (f.lease + f.retention) * interval '1 microsecond', f.route, f.data, f.name, f.point, f.journal
  FROM f, t WHERE f.status IS NULL AND f.is_claim
  ORDER BY f.scope COLLATE \"C\", f.key COLLATE \"C\"
  ON CONFLICT (scope, key) DO NOTHING
  RETURNING attempt, operation, token, fingerprint, checkpoint)
SELECT NULL::bigint AS n, attempt, CASE WHEN checkpoint = 0 THEN 'new' ELSE 'marked' END AS judged,
  operation, token, fingerprint, NULL::smallint AS response_code,
  NULL::bytea AS response_headers, NULL::bytea AS response_body, NULL::bigint AS lease_left, NULL::bigint AS since,
  {standbys}
FROM ins
UNION ALL
SELECT k.n, NULL, {judge}, {standbys}
FROM f k, t WHERE k.status IS NOT NULL",
        table,
    )
}

/// Marks that change no more than their own checkpoint. Returns the numbers of the rows that it wrote.
///
/// A window is counted from before the wait for a locked row. So it ends at most 50 ms too early, and never too late.
pub(super) fn marks(table: &str) -> SqlStr {
    sql(
        "{begin},
r AS MATERIALIZED (
  SELECT r.*, t.now, k.ctid AS at
  FROM t CROSS JOIN unnest($1::text[], $2::text[], $3::uuid[], $4::bigint[], $5::bigint[], $6::text[], $7::bytea[], $8::text[], $9::bigint[])
    WITH ORDINALITY AS r (scope, key, operation, token, checkpoint, name, data, repeat, span, n)
  LEFT JOIN {table} k ON k.scope = r.scope AND k.key = r.key
  WHERE t.lock_timeout IS NOT NULL ORDER BY r.scope COLLATE \"C\", r.key COLLATE \"C\")
UPDATE {table} k
SET checkpoint = r.checkpoint, recovery_point = r.name, recovery_data = r.data, version = k.version + 1,
    repeat_until = CASE WHEN r.repeat = 'always' THEN 'infinity' WHEN r.repeat = 'never' THEN '-infinity'
      WHEN r.repeat = 'until' THEN LEAST(k.repeat_until, r.now + r.span * interval '1 microsecond') ELSE k.repeat_until END
FROM r
WHERE k.ctid = r.at AND k.operation = r.operation AND k.token = r.token AND k.status = 'in_progress' AND k.checkpoint < r.checkpoint
RETURNING r.n",
        table,
    )
}

/// Ends with an answer. Returns the numbers of the rows that it wrote.
pub(super) fn ends(table: &str) -> SqlStr {
    sql(
        "{begin},
r AS MATERIALIZED (
  SELECT r.*, t.now, k.ctid AS at
  FROM t CROSS JOIN unnest($1::text[], $2::text[], $3::uuid[], $4::bigint[], $5::smallint[], $6::bytea[], $7::bytea[], $8::bigint[])
    WITH ORDINALITY AS r (scope, key, operation, token, code, headers, body, retention, n)
  LEFT JOIN {table} k ON k.scope = r.scope AND k.key = r.key
  WHERE t.lock_timeout IS NOT NULL ORDER BY r.scope COLLATE \"C\", r.key COLLATE \"C\")
UPDATE {table} k
SET status = 'completed', response_code = r.code, response_headers = r.headers, response_body = r.body, version = k.version + 1,
    request_route = NULL, request_data = NULL, is_late = false,
    ended_at = r.now, expires_at = GREATEST(k.expires_at, r.now + r.retention * interval '1 microsecond')
FROM r
WHERE k.ctid = r.at AND k.operation = r.operation AND k.token = r.token AND k.status = 'in_progress'
RETURNING r.n",
        table,
    )
}
