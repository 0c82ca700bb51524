//! The statements for long recovery points, whose beginning is stored as *parts* in a table of its own. The
//! record then has a header with the length of the parts.

use super::{rules::RECORD, text::Parameters};

/// The verdict `gap`: the record does not have the header `after` that the writer of a part expects. A
/// failover may have lost the previous part.
pub(super) fn gap(after: &str) -> String {
    format!("WHEN {after}::bytea IS NOT NULL AND substr(recovery_data, 1, length({after}::bytea)) IS DISTINCT FROM {after}
         THEN 'gap' ")
}

/// Writes a part in the same commit as the record, if the verdict of the clause `j` is `written`. A first
/// part, whose `after` is null, replaces all earlier parts.
pub(super) fn written(part: &str, parameters: Parameters, [checkpoint, data, after]: [&str; 3]) -> String {
    let [scope, key, operation] = parameters.from(1, ["text", "text", "uuid"]);
    format!(",
replaced AS (
  DELETE FROM {part} WHERE scope = {scope} AND key = {key} AND {after}::bytea IS NULL
    AND (SELECT verdict FROM j) = 'written'),
added AS (
  INSERT INTO {part} (scope, key, operation, checkpoint, is_first, data, expires_at)
  SELECT {scope}, {key}, {operation}, {checkpoint}, {after}::bytea IS NULL, {data}::bytea, c.expires_at FROM c, j
  WHERE j.verdict = 'written' AND {data}::bytea <> '')")
}

/// Reads the record and its parts in one snapshot. A write that waited for the record may have missed a part
/// that it was to replace, so the parts count from the latest part with `is_first`.
pub(super) fn find(table: &str, part: &str) -> String {
    let own = "p.scope = $1 AND p.key = $2 AND p.operation = k.operation";
    format!(
        "SELECT {RECORD},
  (SELECT string_agg(p.data, '' ORDER BY p.checkpoint) FROM {part} p WHERE {own}
     AND p.checkpoint >= (SELECT max(p.checkpoint) FROM {part} p WHERE {own} AND p.is_first)) AS parts
FROM {table} k WHERE k.scope = $1 AND k.key = $2"
    )
}

sql! {
    /// Deletes at most `$1` expired parts whose records are gone.
    ///
    /// An operation id is never used again, so a part without its record stays without one. `OFFSET 0` keeps
    /// the planner from reading all records, and the rows are deleted by their address for the same reason;
    /// no part is ever updated.
    sweep(table, part) "WITH d AS (
  DELETE FROM {part} WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM {part} p WHERE expires_at > '-infinity' AND expires_at <= (SELECT clock_timestamp())
      AND NOT EXISTS (
        SELECT FROM {table} k WHERE k.scope = p.scope AND k.key = p.key AND k.operation = p.operation OFFSET 0)
    ORDER BY expires_at LIMIT $1))
  RETURNING 1)
SELECT count(*) AS swept FROM d"
}

/// Whether the table `$1` exists, and this role has each of the privileges `$2` on it.
pub(super) const PRIVILEGES: &str = "SELECT coalesce(bool_and(has_table_privilege(to_regclass($1), r)), false) AS allowed FROM unnest($2::text[]) r";
