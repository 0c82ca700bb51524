//! The statements about the two tables of the log, those of decisions and of actions.

use super::{
    rules::{micros, time},
    session::DURABLE,
};

/// Adds actions. One without a time gets that of the server.
pub(super) fn add_actions(action: &str) -> String {
    let at = time("at");
    format!("
WITH ins AS (
  INSERT INTO {action} (scope, key, operation, id, action, subject, decided_by, reason, decided_at)
  SELECT scope, key, operation, id, action, subject, by, reason, coalesce({at}, statement_timestamp())
  FROM unnest($1::text[], $2::text[], $3::uuid[], $4::uuid[], $5::text[], $6::text[], $7::text[], $8::text[], $9::bigint[])
    AS r (scope, key, operation, id, action, subject, by, reason, at)
  ON CONFLICT (scope, key, operation, id) DO NOTHING
  RETURNING 1)
SELECT count(*) AS added, {DURABLE} FROM ins")
}

/// Lists `$5` entries before the time `$1` and the id `$2`, of the author `$3` and the operation `$4` unless those
/// are null. Few people write the log, so it has no index for this.
pub(super) fn list(log: &str, id: &str, columns: &str) -> String {
    let (at, before) = (micros("decided_at"), time("$1::bigint"));
    format!(
        "
SELECT scope, key, operation, {columns}, decided_by, reason, {at} FROM {log} l
WHERE (l.decided_at, {id}) < ({before}, $2::uuid)
  AND ($3::text IS NULL OR decided_by = $3) AND ($4::uuid IS NULL OR operation = $4)
ORDER BY l.decided_at DESC, {id} DESC LIMIT $5"
    )
}

sql! {
    /// Deletes at most `$2` entries that are at least as old as the time `$1`. `last` ends the primary key.
    sweep(log, last) "
WITH p AS MATERIALIZED (
  SELECT scope, key, operation, {last} FROM {log}
  WHERE decided_at <= statement_timestamp() - $1::bigint * interval '1 microsecond' LIMIT $2),
d AS (
  DELETE FROM {log} d USING p
  WHERE d.scope = p.scope AND d.key = p.key AND d.operation = p.operation AND d.{last} = p.{last}
  RETURNING 1)
SELECT count(*) AS swept FROM d"
}
