//! The statements of write sets that share a transaction.

use super::{BACKEND, STANDBYS, batches, rules, session::DURABLE};

/// The first statement of a shared transaction. It writes each response under its fence, so the records stay
/// locked until the commit, and counts them in `ended`. The timeouts bound what one write set, or a paused
/// process, can cost the others.
///
/// `r` is a write set, and `k` is its record. `checkpoint`, `point` and `data` are the number, the name and
/// the data of a recovery point that is written with the response, or null.
///
/// The connection is the application's, without the store's settings for the planner. The condition that is
/// always true makes the planner expect one key, so it plans as for a single completion, and only once.
pub(super) fn completions(table: &str) -> String {
    let set = rules::complete(batches::RESPONSE, "t.now", "t.now + r.retention * interval '1 microsecond'");
    let deferred = rules::deferred(["r.checkpoint", "r.point", "r.data"]);
    let fence = batches::fence();
    format!(
        "
WITH t AS MATERIALIZED (
  SELECT pg_current_xact_id_if_assigned() IS NOT NULL AS has_written, clock_timestamp() AS now,
    set_config('lock_timeout', '50ms', true), set_config('statement_timeout', '250ms', true),
    set_config('idle_in_transaction_session_timeout', '1s', true),
    {DURABLE}),
u AS (
  UPDATE {table} k
  {set},
      {deferred}
  FROM t, unnest($1::text[], $2::text[], $3::uuid[], $4::bigint[], $5::smallint[], $6::bytea[], $7::bytea[],
      $8::bigint[], $9::bigint[], $10::text[], $11::bytea[])
    AS r (scope, key, operation, token, code, headers, body, retention, checkpoint, point, data)
  WHERE r.retention + 0 = r.retention
    AND k.scope = r.scope AND k.key = r.key AND {fence}
  RETURNING 1)
SELECT has_written, (SELECT count(*) FROM u) AS ended, {BACKEND}, {STANDBYS} FROM t"
    )
}

/// Whether an application's statement may run in a shared transaction: it must leave its session as it is,
/// and must defer no check to the commit. `$1` are the words of its text. `reached` are the tables that it
/// may touch, and `called` are the functions that it may call.
///
/// Each word counts as the name of a function and of a table, in any schema. Partitions and the tables that a
/// foreign key changes count too. A function in SQL or a procedural language can do anything, whatever it
/// declares.
///
/// Of the words `$2`, only the table on the search path counts. The words `$3` must not name two tables,
/// since a hook of the pool may choose between them. `$4` says that the statement only inserts. `$5` are
/// functions that must not be called. A unique index must not have a column from the time of the transaction,
/// or the row of one write set would replace that of another.
pub(super) const SHARABLE: &str = "
WITH RECURSIVE reached (id) AS (
  SELECT oid FROM pg_class WHERE relname = ANY ($1::text[]::name[]) AND relkind IN ('r', 'p', 'v', 'f')
    AND relnamespace <> 'information_schema'::regnamespace
    AND (relname <> ALL ($2::text[]::name[]) OR pg_table_is_visible(oid))
  UNION
  SELECT child FROM reached JOIN (
    SELECT inhparent, inhrelid FROM pg_inherits
    UNION ALL
    SELECT confrelid, conrelid FROM pg_constraint
    WHERE contype = 'f' AND (condeferrable OR NOT ARRAY[confupdtype, confdeltype] <@ '{a,r}')
  ) e (parent, child) ON parent = id),
called (name) AS (
  SELECT unnest($1::text[])
  UNION
  SELECT unnest(regexp_split_to_array(expression, '[^a-z0-9_]+') || string_to_array(expression, '\"'))
  FROM reached, LATERAL (
    SELECT pg_get_expr(adbin, id) FROM pg_attrdef WHERE adrelid = id
    UNION ALL SELECT pg_get_expr(conbin, id) FROM pg_constraint WHERE conrelid = id AND contype = 'c'
  ) e (expression))
SELECT NOT EXISTS (
    SELECT FROM pg_class c JOIN reached ON c.oid = id
    WHERE relkind NOT IN ('r', 'p') OR relpersistence = 't' OR relhasrules OR relrowsecurity
      OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = id AND (NOT tgisinternal OR tgdeferrable)
        AND (NOT $4::boolean OR tgtype & 4 = 4))
      OR EXISTS (
        SELECT FROM pg_index JOIN pg_attrdef ON adrelid = indrelid
          JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum)
        WHERE indrelid = id AND (indisunique OR indisexclusion) AND (adnum = ANY (indkey) OR indexprs IS NOT NULL)
          AND (attgenerated <> '' OR pg_get_expr(adbin, id) ~* 'now[(]|transaction_time|current_time|localtime')))
  AND NOT EXISTS (
    SELECT FROM pg_class a JOIN pg_class b USING (relname)
    WHERE relname = ANY ($3::text[]::name[]) AND a.oid <> b.oid AND ARRAY[a.relkind, b.relkind] <@ '{r,p,S}')
  AND NOT EXISTS (SELECT FROM called WHERE name = ANY ($5::text[]))
  AND NOT EXISTS (
    SELECT FROM called JOIN pg_proc ON proname = name::name JOIN pg_language l ON l.oid = prolang
    WHERE pronamespace <> 'pg_catalog'::regnamespace AND lanname NOT IN ('c', 'internal')
      OR provolatile = 'v' AND NOT 'internal'::regtype = ANY (proargtypes) AND proname NOT IN
        ('nextval', 'clock_timestamp', 'random', 'gen_random_uuid', 'uuid_generate_v4', 'uuidv4', 'uuidv7'))
  AS is_sharable, current_setting('role') <> 'none' AS has_role";
