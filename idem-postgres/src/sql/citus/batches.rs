//! The statements of batches on Citus, for the calls of one scope. They have the parameters and results of
//! the local statements.
//!
//! `t` has the time, `r` is a call, `n` is its number in the batch, and `k` is its record. `span` is the
//! window of an effect, in microseconds.

use crate::sql::{
    batches::{BEGIN, POINT, RESPONSE, fence},
    rules::{self, BEGUN},
};

/// The scope that all calls of the batch share.
const SCOPE: &str = "($1::text[])[1]";

/// Claims keys, or only reads their outcomes where `is_claim` is false. `f` classifies the records. It runs
/// on the Citus worker, and its lock timeout lasts for the insert that follows in the same transaction.
///
/// `new` is the id of a new operation, and `print` is the caller's fingerprint. `route` and `data` are the
/// stored request, and `point` and `journal` are the name and the data of the handler's start record.
/// `judged` is the class of the record, such as `new` or `completed`.
///
/// A Citus worker lacks the planner settings of the store's connections, and may take a large scope for a
/// small one. `LIMIT 1` makes it look up each key.
pub(super) fn claims(table: &str) -> String {
    let begin = rules::begin(table, "f.now", rules::NewOperation::in_row("r", "attempt"), |values| {
        format!("SELECT {values}
  FROM f JOIN unnest($1::text[], $2::text[], $3::uuid[], $4::uuid[], $5::bytea[], $6::bigint[], $7::bigint[], $8::text[],
      $9::bytea[], $10::bool[], $11::text[], $12::text[], $13::bytea[], $14::bool[]) WITH ORDINALITY
    AS r (scope, key, new, attempt, print, lease, retention, route, data, is_claim, name, point, journal, is_once, n) USING (n)
  WHERE f.is_free AND r.is_claim ORDER BY r.key COLLATE \"C\"")
    });
    let judge = rules::judge("r.attempt", "ARRAY[r.print]");
    format!("
WITH f AS MATERIALIZED (
  {BEGIN}
  SELECT r.n, t.now, k.status IS NULL AS is_free, {judge}
  FROM t CROSS JOIN unnest($2::text[], $4::uuid[], $5::bytea[]) WITH ORDINALITY AS r (key, attempt, print, n)
  LEFT JOIN LATERAL (SELECT * FROM {table} WHERE scope = {SCOPE} AND key = r.key LIMIT 1) k ON true WHERE t.lock_timeout IS NOT NULL),
ins AS (
  {begin}
  RETURNING attempt, operation, token, fingerprint, checkpoint)
SELECT n, NULL::uuid AS attempt, judged, operation, token, fingerprint, response_code, response_headers, response_body,
  lease_left, since
FROM f WHERE NOT is_free
UNION ALL
SELECT NULL, attempt, {BEGUN}, operation, token, fingerprint,
  NULL, NULL, NULL, NULL, NULL FROM ins")
}

pub(super) fn checkpoints(table: &str) -> String {
    let until = rules::repeat_until("r.repeat", "k.repeat_until", "r.until");
    let (set, fence) = (rules::checkpoint(POINT, &until), fence());
    format!("
{BEGIN},
r AS MATERIALIZED (
  SELECT r.*, t.now + r.span * interval '1 microsecond' AS until
  FROM t, unnest($2::text[], $3::uuid[], $4::bigint[], $5::bigint[], $6::text[], $7::bytea[], $8::text[], $9::bigint[])
    WITH ORDINALITY AS r (key, operation, token, checkpoint, name, data, repeat, span, n)
  WHERE t.lock_timeout IS NOT NULL ORDER BY r.key COLLATE \"C\"),
u AS (
  UPDATE {table} k
  {set}
  FROM r
  WHERE k.scope = {SCOPE} AND k.key = ANY ($2) AND k.key = r.key AND {fence} AND k.checkpoint < r.checkpoint
  RETURNING r.n)
SELECT n FROM u")
}

pub(super) fn completions(table: &str) -> String {
    let (set, fence) = (rules::complete(RESPONSE, "r.now", "r.kept_until"), fence());
    format!(
        "
{BEGIN},
r AS MATERIALIZED (
  SELECT r.*, t.now, t.now + r.retention * interval '1 microsecond' AS kept_until
  FROM t, unnest($2::text[], $3::uuid[], $4::bigint[], $5::smallint[], $6::bytea[], $7::bytea[], $8::bigint[])
    WITH ORDINALITY AS r (key, operation, token, code, headers, body, retention, n)
  WHERE t.lock_timeout IS NOT NULL ORDER BY r.key COLLATE \"C\"),
u AS (
  UPDATE {table} k
  {set}
  FROM r
  WHERE k.scope = {SCOPE} AND k.key = ANY ($2) AND k.key = r.key AND {fence}
  RETURNING r.n)
SELECT n FROM u"
    )
}
