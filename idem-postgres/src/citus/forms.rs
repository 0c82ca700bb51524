//! The forms that take the place of statements on distributed tables. Plain Postgres runs them too.
//!
//! Citus sends a SELECT to a worker as a whole if every part names one shard and none is an INSERT. Otherwise it
//! runs each part of the `WITH` by itself, in their order and in one transaction. A setting or a clock then
//! belongs to the worker only inside a part that reads the shard.

use std::collections::HashMap;

use idem_core::admin::Wanted;
use sqlx::{AssertSqlSafe, SqlSafeStr as _, SqlStr};

use super::groups;
use crate::{
    PostgresStore, Settings,
    connection::{BACKEND, STANDBYS},
    keys::sql::BEGUN,
};

pub(super) struct Form {
    pub(super) first: SqlStr,
    /// Sent with the same values if the first statement returns no row.
    pub(super) otherwise: Option<SqlStr>,
}

pub(super) struct Forms {
    by_text: HashMap<String, Form>,
    pub(super) groups: groups::Sql,
}

impl Forms {
    pub(super) fn of(store: &PostgresStore) -> Self {
        let sql = |template: &str| filled(template, &store.settings);
        // A worker's standbys are not those that the store confirms.
        let look = text(store.sql.look.as_str().replace(&format!(", {STANDBYS}"), ""));
        let forms = store.texts().into_iter().filter_map(|(name, plain)| {
            let first = match name {
                // The driver prepares each text once, and a claim has more parameters than a look.
                "claim" => text(format!("{} -- of a claim", look.as_str())),
                "look" => look.clone(),
                "resolve" | "resolve_parts" | "checkpoint_parts" => text(judged_on_shard(&plain)),
                "fence" => sql(FENCE),
                "sweep" => sql(SWEEP),
                "sweep_parts" => sql(SWEEP_PARTS),
                // The index of open operations makes flags needless.
                "flag" => sql("SELECT false AS there_are_more"),
                "stuck" => sql(STUCK),
                "inbox_once" => sql(ONCE),
                _ => return None,
            };
            Some((plain, Form { first, otherwise: (name == "claim").then(|| sql(INSERT)) }))
        });
        Self { by_text: forms.collect(), groups: groups::Sql::of(&store.settings) }
    }

    pub(super) fn get(&self, plain: &SqlStr) -> Option<&Form> {
        self.by_text.get(plain.as_str())
    }
}

fn text(text: String) -> SqlStr {
    AssertSqlSafe(text).into_sql_str()
}

pub(super) fn filled(template: &str, settings: &Settings) -> SqlStr {
    text(
        template
            .replace("{begun}", BEGUN)
            .replace("{backend}", BACKEND)
            .replace("{standbys}", STANDBYS)
            .replace("{table}", &settings.qualified())
            .replace("{part}", &settings.beside("part"))
            .replace("{inbox}", &settings.beside("inbox")),
    )
}

/// Nests the lock timeout, the lock and the clock of a write in its part `c`, so that they run on the worker.
/// The row stays locked while the other parts judge and write.
fn judged_on_shard(plain: &str) -> String {
    let nested = plain.replacen(",\nj AS MATERIALIZED", "\n  SELECT * FROM c),\nj AS MATERIALIZED", 1);
    format!("WITH c AS MATERIALIZED ({nested}")
}

/// Begins an operation after a look has found none. The primary key decides, and the loser looks again.
///
/// A lone INSERT cannot take a lock timeout to the worker. The look comes first, so that it waits only for a
/// claim that is not committed yet, and a replay waits for nothing.
const INSERT: &str = "
INSERT INTO {table} ({begun}, recovery_point, recovery_data)
VALUES ($1, $2, gen_random_uuid(), $3, 1, $4, 'in_progress', 1, num_nonnulls($12::text),
  statement_timestamp(), statement_timestamp() + $6 * interval '1 microsecond',
  CASE WHEN $12 IS NULL THEN 'infinity'
       ELSE coalesce(statement_timestamp() + $14 * interval '1 microsecond', '-infinity') END,
  statement_timestamp(), statement_timestamp() + ($6 + $7) * interval '1 microsecond', $9, $10, $11, $12, $13)
ON CONFLICT (scope, key) DO NOTHING
RETURNING CASE WHEN checkpoint = 0 THEN 'new' ELSE 'marked' END AS judged, operation, token, fingerprint";

/// `w` locks the row on its worker. The rest is about the application's session, and the join with a catalog keeps
/// it on the coordinator. The idle limit belongs there too: the worker also idles while others are written.
const FENCE: &str = "
WITH w AS MATERIALIZED (
  WITH t AS MATERIALIZED (
    SELECT current_setting('transaction_isolation') AS isolation, current_setting('lock_timeout') AS before,
      pg_current_xact_id_if_assigned() AS xid, set_config('lock_timeout', $5, true) AS lock_timeout),
  l AS MATERIALIZED (
    SELECT k.lease_until FROM {table} k, t
    WHERE k.scope = $1 AND k.key = $2 AND k.operation = $3 AND k.token = $4 AND k.status = 'in_progress'
      AND t.isolation = 'read committed' AND t.lock_timeout IS NOT NULL FOR NO KEY UPDATE OF k),
  h AS MATERIALIZED (SELECT max(lease_until) AS lease_until FROM l)
  SELECT t.xid IS NOT NULL AS has_written, pg_postmaster_start_time() AS started,
    h.lease_until - clock_timestamp() AS lease_left, set_config('lock_timeout', t.before, true) AS lock_timeout,
    CASE WHEN current_setting('synchronous_commit') = 'off' THEN set_config('synchronous_commit', 'on', true) END
  FROM t, h)
SELECT current_setting('transaction_isolation') = 'read committed' AS read_committed,
  w.lease_left IS NOT NULL AS held, {backend}, {standbys},
  w.has_written OR w.started <> pg_postmaster_start_time() AND pg_current_xact_id_if_assigned() IS NOT NULL
    AS has_written,
  CASE WHEN current_setting('synchronous_commit') = 'off' THEN set_config('synchronous_commit', 'on', true) END AS durable,
  CASE WHEN w.lease_left IS NOT NULL THEN set_config('idle_in_transaction_session_timeout', LEAST(
    NULLIF(extract(epoch FROM current_setting('idle_in_transaction_session_timeout')::interval) * 1000, 0),
    GREATEST(1000, ceil(extract(epoch FROM w.lease_left) * 1000)))::bigint::text, true) END AS idle_timeout
FROM w, pg_am WHERE amname = 'heap'";

/// Citus cannot lock rows across shards. So the DELETE waits for a row that a claim is replacing, and judges it again.
const SWEEP: &str = "
WITH p AS MATERIALIZED (
  SELECT scope, key FROM {table}
  WHERE status IN ('completed', 'failed') AND expires_at > '-infinity' AND expires_at <= statement_timestamp()
  ORDER BY expires_at LIMIT $1),
d AS (
  DELETE FROM {table} k USING p WHERE k.scope = p.scope AND k.key = p.key
    AND k.status <> 'in_progress' AND k.expires_at <= statement_timestamp()
  RETURNING 1)
SELECT count(*) AS swept FROM d";

/// By primary key, since the address of a row means nothing outside its shard.
const SWEEP_PARTS: &str = "
WITH o AS MATERIALIZED (
  SELECT scope, key, operation, checkpoint FROM {part} p
  WHERE expires_at > '-infinity' AND expires_at <= statement_timestamp()
    AND NOT EXISTS (SELECT FROM {table} k WHERE k.scope = p.scope AND k.key = p.key AND k.operation = p.operation)
  ORDER BY expires_at LIMIT $1),
d AS (
  DELETE FROM {part} p USING o
  WHERE p.scope = o.scope AND p.key = o.key AND p.operation = o.operation AND p.checkpoint = o.checkpoint
  RETURNING 1)
SELECT count(*) AS swept FROM d";

/// Each shard reads its index of open operations, and judges them by its own clock.
const STUCK: &str = "
WITH s AS MATERIALIZED (
  SELECT scope, key, operation, version, lease_until, recovery_point, request_route,
    statement_timestamp() >= repeat_until AS in_doubt,
    (extract(epoch FROM statement_timestamp() - lease_until) * 1000000)::bigint AS stuck_for
  FROM {table} WHERE ended_at IS NULL AND status = 'in_progress' AND lease_until <= statement_timestamp()),
r AS (
  SELECT s.*, row_number() OVER (PARTITION BY in_doubt, recovery_point, request_route ORDER BY lease_until) AS place FROM s)
SELECT scope, key, operation, version, in_doubt, recovery_point, request_route, stuck_for
FROM r WHERE place <= $1 ORDER BY lease_until";

/// `t` sets the lock timeout and `n` restores it. Both read the inbox only to be sent to its worker.
const ONCE: &str = "
WITH t AS MATERIALIZED (
  SELECT current_setting('lock_timeout') AS before, set_config('lock_timeout', $4, true) AS lock_timeout,
    now, now + $3 * interval '1 microsecond' AS until, EXISTS (SELECT FROM {inbox} WHERE consumer = '' AND event = '')
  FROM clock_timestamp() AS now),
ins AS (
  INSERT INTO {inbox} (consumer, event, received_at, expires_at)
  SELECT $1, e.event, t.now, t.until FROM t, unnest($2::text[]) WITH ORDINALITY AS e (event, place) ORDER BY e.place
  ON CONFLICT (consumer, event) DO NOTHING
  RETURNING event),
n AS MATERIALIZED (
  SELECT i.fresh, set_config('lock_timeout', t.before, true), EXISTS (SELECT FROM {inbox} WHERE consumer = '' AND event = '')
  FROM (SELECT coalesce(array_agg(event), ARRAY[]::text[]) AS fresh FROM ins) i, t)
SELECT n.fresh, {backend}, {standbys} FROM n, pg_am WHERE amname = 'heap'";

/// The records `k` that have one of the names `$1`, operations `$2` or keys `$3`. `f` needs only the index.
pub(crate) fn found_by_any(table: &str) -> String {
    format!(
        "{table} f JOIN {table} k ON k.scope = f.scope AND k.key = f.key
         WHERE f.name = ANY ($1) OR f.operation = ANY ($2) OR f.key = ANY ($3)"
    )
}

/// The newest records. They stay on their shards, and only their times travel.
pub(crate) fn newest(table: &str) -> String {
    format!(
        "(SELECT * FROM {table} WHERE created_at < 'infinity' AND created_at >= (
           SELECT min(created_at) FROM (SELECT created_at FROM {table} ORDER BY created_at DESC LIMIT {}) w))",
        Wanted::WINDOW
    )
}
