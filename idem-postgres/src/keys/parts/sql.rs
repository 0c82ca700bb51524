//! The statements of long recovery points.

use sqlx::{AssertSqlSafe, SqlSafeStr as _, SqlStr};

use crate::keys::sql::{RECORD, Sql};

pub(crate) struct PartSql {
    pub(crate) checkpoint: SqlStr,
    pub(crate) resolve: SqlStr,
    pub(super) find: SqlStr,
    pub(super) sweep: SqlStr,
}

/// Whether the table `$1` exists, and this role has each of the rights `$2` on it.
pub(super) const ALLOWED: &str = "SELECT coalesce(bool_and(has_table_privilege(to_regclass($1), r)), false) AS allowed FROM unnest($2::text[]) r";

impl PartSql {
    /// Each with its name.
    pub(crate) fn each(&self) -> [(&'static str, &str); 4] {
        [
            ("checkpoint_parts", self.checkpoint.as_str()),
            ("resolve_parts", self.resolve.as_str()),
            ("find_parts", self.find.as_str()),
            ("sweep_parts", self.sweep.as_str()),
        ]
    }

    /// Extends the ordinary writes, so that each rule stands once. The names are quoted and qualified.
    pub(super) fn of(sql: &Sql, table: &str, part: &str) -> Self {
        // The part is written under the lock, the fence and the verdict of the record, in the same commit.
        let with_part = |write: &str, checkpoint: &str, data: &str, after: &str| {
            let write = write.trim_end_matches("SELECT verdict FROM j");
            format!(
                "{write},
replaced AS (
  DELETE FROM {part} WHERE scope = $1 AND key = $2 AND {after}::bytea IS NULL
    AND (SELECT verdict FROM j) = 'written'),
added AS (
  INSERT INTO {part} (scope, key, operation, checkpoint, is_first, data, expires_at)
  SELECT $1, $2, $3, {checkpoint}, {after}::bytea IS NULL, {data}::bytea, c.expires_at FROM c, j
  WHERE j.verdict = 'written' AND {data}::bytea <> '')
SELECT verdict FROM j"
            )
        };
        // A part follows only the header that its writer expects. A failover may have lost that one.
        let gap = "WHEN $12::bytea IS NOT NULL AND substr(recovery_data, 1, length($12::bytea)) IS DISTINCT FROM $12
         THEN 'gap' ELSE 'written' END AS verdict";
        let checkpoint = sql.checkpoint.as_str().replace("ELSE 'written' END AS verdict", gap);
        // One snapshot for the record and its parts. A write that waited for the record may have missed a
        // part that it was to replace, so the parts count from the last first one.
        let own = "p.scope = $1 AND p.key = $2 AND p.operation = k.operation";
        let find = format!(
            "SELECT {RECORD},
  (SELECT string_agg(p.data, '' ORDER BY p.checkpoint) FROM {part} p WHERE {own}
     AND p.checkpoint >= (SELECT max(p.checkpoint) FROM {part} p WHERE {own} AND p.is_first)) AS parts
FROM {table} k WHERE k.scope = $1 AND k.key = $2"
        );
        // An operation id is never used again, so a part without its record stays without one. `OFFSET 0`
        // keeps the planner from reading all records, and the rows are deleted by their address for the same
        // reason; no part is ever updated.
        let sweep = format!(
            "WITH d AS (
  DELETE FROM {part} WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM {part} p WHERE expires_at > '-infinity' AND expires_at <= (SELECT clock_timestamp())
      AND NOT EXISTS (
        SELECT FROM {table} k WHERE k.scope = p.scope AND k.key = p.key AND k.operation = p.operation OFFSET 0)
    ORDER BY expires_at LIMIT $1))
  RETURNING 1)
SELECT count(*) AS swept FROM d"
        );
        let text = |text: String| AssertSqlSafe(text).into_sql_str();
        Self {
            checkpoint: text(with_part(&checkpoint, "$6", "$11", "$12")),
            resolve: text(with_part(sql.resolve.as_str(), "$13", "$19", "NULL")),
            find: text(find),
            sweep: text(sweep),
        }
    }
}
