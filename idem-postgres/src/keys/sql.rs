//! The SQL statements, each with the reason why it is atomic.
//!
//! Each statement is one implicit transaction, at the isolation level of the database. At READ COMMITTED a write waits for
//! the row's lock and judges the newest version. At higher levels it fails with 40001 instead: nothing was done, and it is sent
//! again. A statement that judges a time locks the row first and reads the clock after. If a row was only locked, and not
//! changed, Postgres does not check a condition on the clock again.
//!
//! `lock_timeout` is set only for the statement's own transaction. The session keeps no state, so a pooler works.

mod operators;

use sqlx::{AssertSqlSafe, SqlSafeStr as _, SqlStr};

use crate::connection::{BACKEND, STANDBYS};
pub(crate) use operators::RECORD;
use operators::{DECISIONS, FIND, FLAG, RESOLVE, STUCK, SWEEP};

/// The statements of one table.
#[derive(Clone, Debug)]
pub(crate) struct Sql {
    pub(crate) claim: SqlStr,
    pub(crate) look: SqlStr,
    pub(crate) take: SqlStr,
    pub(crate) wipe: SqlStr,
    pub(crate) reissue: SqlStr,
    pub(crate) renew: SqlStr,
    pub(crate) checkpoint: SqlStr,
    pub(crate) complete: SqlStr,
    pub(crate) release: SqlStr,
    pub(crate) resolve: SqlStr,
    pub(crate) decisions: SqlStr,
    pub(crate) sweep: SqlStr,
    pub(crate) flag: SqlStr,
    pub(crate) stuck: SqlStr,
    pub(crate) find: SqlStr,
    pub(crate) fence: SqlStr,
}

impl Sql {
    /// The quoted, schema-qualified names of the records, of the search for late operations, and of the log of decisions.
    pub(crate) fn of(table: &str, late: &str, decision: &str) -> Self {
        let sql = |template: &str| {
            let text = template
                .replace("{record}", RECORD)
                .replace("{judge}", JUDGE)
                .replace("{begun}", BEGUN)
                .replace("{standbys}", STANDBYS)
                .replace("{backend}", BACKEND)
                .replace("{table}", table)
                .replace("{late}", late)
                .replace("{decision}", decision);
            AssertSqlSafe(text).into_sql_str()
        };
        Self {
            claim: sql(CLAIM),
            look: sql(LOOK),
            take: sql(TAKE),
            wipe: sql(WIPE),
            reissue: sql(REISSUE),
            renew: sql(RENEW),
            checkpoint: sql(CHECKPOINT),
            complete: sql(COMPLETE),
            release: sql(RELEASE),
            resolve: sql(RESOLVE),
            decisions: sql(DECISIONS),
            sweep: sql(SWEEP),
            flag: sql(FLAG),
            stuck: sql(STUCK),
            find: sql(FIND),
            fence: sql(FENCE),
        }
    }

    /// Each with its name.
    pub(crate) fn each(&self) -> [(&'static str, &str); 16] {
        [
            ("claim", self.claim.as_str()),
            ("look", self.look.as_str()),
            ("take", self.take.as_str()),
            ("wipe", self.wipe.as_str()),
            ("reissue", self.reissue.as_str()),
            ("renew", self.renew.as_str()),
            ("checkpoint", self.checkpoint.as_str()),
            ("complete", self.complete.as_str()),
            ("release", self.release.as_str()),
            ("resolve", self.resolve.as_str()),
            ("decisions", self.decisions.as_str()),
            ("sweep", self.sweep.as_str()),
            ("flag", self.flag.as_str()),
            ("stuck", self.stuck.as_str()),
            ("find", self.find.as_str()),
            ("fence", self.fence.as_str()),
        ]
    }
}

/// Judges the row `k` at `t.now` by the claim table, from top to bottom. `$3` is the caller's attempt, `$5` its fingerprints. The
/// caller answers from the result, or sends a second statement, which writes the row and judges everything again.
///
/// A row with an unknown state, or with a lease that has no end, is `impossible`: it is neither free nor over.
pub(crate) const JUDGE: &str = "
  CASE WHEN k.status IN ('completed', 'failed') AND t.now >= k.expires_at THEN 'expired'
       WHEN k.fingerprint <> ALL ($5::bytea[]) THEN
         CASE WHEN substr(k.fingerprint, 1, 1) IN (SELECT substr(f, 1, 1) FROM unnest($5::bytea[]) f)
              THEN 'mismatch' ELSE 'not_comparable' END
       WHEN k.status = 'in_progress' AND k.attempt = $3 THEN 'mine'
       WHEN k.status = 'completed' THEN 'completed'
       WHEN k.status = 'in_progress' AND t.now < k.lease_until THEN 'live'
       WHEN k.status = 'failed' THEN 'failed'
       WHEN k.status = 'in_progress' AND t.now >= k.lease_until AND t.now < k.repeat_until THEN 'stale'
       WHEN k.status = 'in_progress' AND t.now >= k.lease_until AND t.now >= k.repeat_until THEN 'in_doubt'
       ELSE 'impossible' END AS judged,
  k.operation, k.token, k.fingerprint, k.response_code, k.response_headers, k.response_body,
  (extract(epoch FROM k.lease_until - t.now) * 1000000)::bigint AS lease_left,
  (extract(epoch FROM CASE WHEN isfinite(k.repeat_until) THEN GREATEST(k.lease_until, k.repeat_until)
                           ELSE k.lease_until END) * 1000000)::bigint AS since";

/// The columns of a new operation.
pub(crate) const BEGUN: &str =
    "scope, key, operation, attempt, token, fingerprint, status, version, checkpoint,
  claimed_at, lease_until, repeat_until, created_at, expires_at, request_route, request_data, name";

/// Rows 1, 3, 3a, 5, 6 and 9 of the claim table in one round trip.
///
/// Atomic because the primary key decides which insert wins. The second half reads with the statement's snapshot. If a row was
/// committed after it, the insert does nothing and the read finds nothing. Then the result is empty, and the statement is sent
/// again. A replay, a conflict and a mismatch write nothing: no transaction id, no WAL, no lock.
///
/// `$12` to `$14` are the name, the data and the window of a first mark. Without a window it is never repeated.
const CLAIM: &str = "
WITH t AS MATERIALIZED (SELECT set_config('lock_timeout', $8, true) AS lock_timeout, clock_timestamp() AS now),
ins AS (
  INSERT INTO {table} ({begun}, recovery_point, recovery_data)
  SELECT $1, $2, gen_random_uuid(), $3, 1, $4, 'in_progress', 1, num_nonnulls($12::text),
         now, now + $6 * interval '1 microsecond',
         CASE WHEN $12 IS NULL THEN 'infinity' ELSE coalesce(now + $14 * interval '1 microsecond', '-infinity') END,
         now, now + ($6 + $7) * interval '1 microsecond', $9, $10, $11, $12, $13
  FROM t WHERE lock_timeout IS NOT NULL
  ON CONFLICT (scope, key) DO NOTHING
  RETURNING operation, token, fingerprint)
SELECT CASE WHEN $12 IS NULL THEN 'new' ELSE 'marked' END AS judged,
  operation, token, fingerprint, NULL::smallint AS response_code,
  NULL::bytea AS response_headers, NULL::bytea AS response_body, NULL::bigint AS lease_left, NULL::bigint AS since,
  {standbys}
FROM ins
UNION ALL
SELECT {judge}, {standbys}
FROM {table} k, t WHERE k.scope = $1 AND k.key = $2 AND NOT EXISTS (SELECT FROM ins)";

/// Judges without an insert: for callers that only look, and for a claim whose insert waited too long for another insert.
const LOOK: &str = "
WITH t AS MATERIALIZED (SELECT clock_timestamp() AS now)
SELECT {judge}, {standbys}
FROM {table} k, t WHERE k.scope = $1 AND k.key = $2 AND $3::uuid IS NOT NULL AND $5::bytea[] IS NOT NULL
  AND $4::bytea IS NOT NULL AND $6::bigint IS NOT NULL AND $7::bigint IS NOT NULL AND $8::text IS NOT NULL";

/// Rows 7 and 8: a further owner takes the operation `$7` over, after the token `$8`.
///
/// Atomic because the row is locked first, and all conditions are judged on the locked version. The new owner gets the values of
/// this version.
const TAKE: &str = "
WITH t AS MATERIALIZED (SELECT set_config('lock_timeout', $6, true) AS lock_timeout),
l AS MATERIALIZED (
  SELECT k.* FROM {table} k, t WHERE k.scope = $1 AND k.key = $2 AND t.lock_timeout IS NOT NULL FOR NO KEY UPDATE OF k),
c AS MATERIALIZED (SELECT l.*, clock_timestamp() AS now FROM l),
j AS MATERIALIZED (
  SELECT status, now, now + $5 * interval '1 microsecond' AS lease_until FROM c
  WHERE operation = $7 AND token = $8 AND fingerprint = ANY ($4)
    AND (status = 'failed' AND now < expires_at
      OR status = 'in_progress' AND attempt <> $3 AND now >= lease_until AND now < repeat_until)),
u AS (
  UPDATE {table} k
  SET attempt = $3, token = k.token + 1, status = 'in_progress', version = k.version + 1, ended_at = NULL,
      claimed_at = j.now, lease_until = j.lease_until, is_late = true
  FROM j WHERE k.scope = $1 AND k.key = $2
  RETURNING j.status AS was, k.operation, k.token, k.fingerprint, k.checkpoint, k.recovery_point, k.recovery_data)
SELECT was, operation, token, fingerprint, checkpoint, recovery_point, recovery_data FROM u";

/// Row 2: a new operation replaces an ended one whose retention is over.
///
/// Atomic for the same reason as [`TAKE`].
const WIPE: &str = "
WITH t AS MATERIALIZED (SELECT set_config('lock_timeout', $7, true) AS lock_timeout),
l AS MATERIALIZED (
  SELECT k.* FROM {table} k, t WHERE k.scope = $1 AND k.key = $2 AND t.lock_timeout IS NOT NULL FOR NO KEY UPDATE OF k),
c AS MATERIALIZED (SELECT l.*, clock_timestamp() AS now FROM l),
j AS MATERIALIZED (
  SELECT gen_random_uuid() AS operation, now, now + $5 * interval '1 microsecond' AS lease_until,
    now + ($5 + $6) * interval '1 microsecond' AS expires_at FROM c
  WHERE operation = $8 AND token = $9 AND status IN ('completed', 'failed') AND now >= expires_at),
u AS (
  UPDATE {table} k
  SET operation = j.operation, attempt = $3, token = 1, fingerprint = $4, status = 'in_progress',
      version = k.version + 1, checkpoint = 0, recovery_point = NULL, recovery_data = NULL,
      response_code = NULL, response_headers = NULL, response_body = NULL, request_route = $10, request_data = $11,
      claimed_at = j.now, lease_until = j.lease_until, repeat_until = 'infinity',
      created_at = j.now, ended_at = NULL, expires_at = j.expires_at
  FROM j WHERE k.scope = $1 AND k.key = $2
  RETURNING k.operation, k.token, k.fingerprint)
SELECT operation, token, fingerprint FROM u";

/// Row 4: the reply to the caller's own claim was lost. Renews its lease.
///
/// This is a write and not a read, so it waits for any transaction that still holds the row, and its result is final.
const REISSUE: &str = "
WITH t AS MATERIALIZED (SELECT set_config('lock_timeout', $6, true) AS lock_timeout),
l AS MATERIALIZED (
  SELECT k.* FROM {table} k, t WHERE k.scope = $1 AND k.key = $2 AND t.lock_timeout IS NOT NULL FOR NO KEY UPDATE OF k),
j AS MATERIALIZED (
  SELECT GREATEST(lease_until, clock_timestamp() + $5 * interval '1 microsecond') AS lease_until FROM l
  WHERE operation = $7 AND token = $8 AND attempt = $3 AND fingerprint = ANY ($4) AND status = 'in_progress'),
u AS (
  UPDATE {table} k SET lease_until = j.lease_until, version = k.version + 1
  FROM j WHERE k.scope = $1 AND k.key = $2
  RETURNING k.operation, k.token, k.fingerprint, k.checkpoint, k.recovery_point, k.recovery_data)
SELECT operation, token, fingerprint, checkpoint, recovery_point, recovery_data FROM u";

/// Extends the lease from the moment when the row is locked. Zero ends it at that moment.
const RENEW: &str = "
WITH t AS MATERIALIZED (SELECT set_config('lock_timeout', $5, true) AS lock_timeout),
l AS MATERIALIZED (
  SELECT k.lease_until FROM {table} k, t
  WHERE k.scope = $1 AND k.key = $2 AND k.operation = $3 AND k.token = $4 AND k.status = 'in_progress'
    AND t.lock_timeout IS NOT NULL FOR NO KEY UPDATE OF k),
j AS MATERIALIZED (
  SELECT CASE WHEN $6 = 0 THEN clock_timestamp()
              ELSE GREATEST(lease_until, clock_timestamp() + $6 * interval '1 microsecond') END AS lease_until FROM l),
u AS (
  UPDATE {table} k SET lease_until = j.lease_until, version = k.version + 1
  FROM j WHERE k.scope = $1 AND k.key = $2
  RETURNING k.token)
SELECT 'written' AS verdict FROM u";

/// Writes a checkpoint if its number is above the last one. Judges the time of a repeated mark on the locked row.
const CHECKPOINT: &str = "
WITH t AS MATERIALIZED (SELECT set_config('lock_timeout', $5, true) AS lock_timeout),
l AS MATERIALIZED (
  SELECT k.checkpoint, k.recovery_point, k.recovery_data, k.repeat_until, k.expires_at FROM {table} k, t
  WHERE k.scope = $1 AND k.key = $2 AND k.operation = $3 AND k.token = $4 AND k.status = 'in_progress'
    AND t.lock_timeout IS NOT NULL FOR NO KEY UPDATE OF k),
c AS MATERIALIZED (SELECT l.*, clock_timestamp() AS now FROM l),
j AS MATERIALIZED (
  SELECT
    CASE $9 WHEN 'always' THEN 'infinity' WHEN 'never' THEN '-infinity'
      WHEN 'until' THEN LEAST(repeat_until, now + $10 * interval '1 microsecond') ELSE repeat_until END AS repeat_until,
    CASE WHEN $9 = 'again' AND now >= repeat_until THEN 'too_late'
         WHEN checkpoint = $6 AND recovery_point = $7 AND recovery_data = $8 THEN 'same'
         WHEN checkpoint >= $6 THEN 'used'
         ELSE 'written' END AS verdict
  FROM c),
u AS (
  UPDATE {table} k
  SET checkpoint = $6, recovery_point = $7, recovery_data = $8, version = k.version + 1, repeat_until = j.repeat_until
  FROM j WHERE k.scope = $1 AND k.key = $2 AND j.verdict = 'written')
SELECT verdict FROM j";

/// Ends the operation with an answer. A second call with the same fence finds `completed` and writes nothing.
///
/// Atomic because fence and state are conditions of the one UPDATE, and are checked again on the newest version after a wait. If
/// the UPDATE wrote nothing, the second half gives the reason from the snapshot. `in_progress` then means that the row changed
/// while the statement waited, and it is sent again. The clock is read once, so that the retention begins exactly at the end. It
/// is read before the wait for a locked row, so the end may be up to `lock_timeout` before the commit. Locking first would cost
/// every completion a second write.
const COMPLETE: &str = "
WITH t AS MATERIALIZED (
  SELECT set_config('lock_timeout', $5, true) AS lock_timeout, now, now + $9 * interval '1 microsecond' AS kept_until
  FROM clock_timestamp() AS now),
u AS (
  UPDATE {table} k
  SET status = 'completed', response_code = $6, response_headers = $7, response_body = $8, version = k.version + 1,
      request_route = NULL, request_data = NULL, is_late = false,
      ended_at = t.now, expires_at = GREATEST(k.expires_at, t.kept_until)
  FROM t
  WHERE k.scope = $1 AND k.key = $2 AND k.operation = $3 AND k.token = $4 AND k.status = 'in_progress'
    AND t.lock_timeout IS NOT NULL
  RETURNING k.token)
SELECT 'written' AS verdict FROM u
UNION ALL
SELECT k.status FROM {table} k
WHERE k.scope = $1 AND k.key = $2 AND k.operation = $3 AND k.token = $4 AND NOT EXISTS (SELECT FROM u)";

/// Ends the operation as failed, so that it may be tried again, unless an effect is open. A retention of zero frees the key: the
/// next claim replaces the row. Atomic for the same reason as [`COMPLETE`].
const RELEASE: &str = "
WITH t AS MATERIALIZED (
  SELECT set_config('lock_timeout', $5, true) AS lock_timeout, now, now + $6 * interval '1 microsecond' AS kept_until
  FROM clock_timestamp() AS now),
u AS (
  UPDATE {table} k
  SET status = 'failed', version = k.version + 1, is_late = false, ended_at = t.now, expires_at = t.kept_until
  FROM t
  WHERE k.scope = $1 AND k.key = $2 AND k.operation = $3 AND k.token = $4 AND k.status = 'in_progress'
    AND k.repeat_until = 'infinity' AND t.lock_timeout IS NOT NULL
  RETURNING k.token)
SELECT 'written' AS verdict FROM u
UNION ALL
SELECT CASE WHEN k.status = 'in_progress' AND k.repeat_until <> 'infinity' THEN 'open' ELSE k.status END FROM {table} k
WHERE k.scope = $1 AND k.key = $2 AND k.operation = $3 AND k.token = $4 AND NOT EXISTS (SELECT FROM u)";

/// The first statement of a transaction that records a step or ends an operation.
///
/// It locks the row under the fence until the transaction ends, so a takeover has to wait. An owner that has lost the key finds
/// no row, and its transaction is rolled back before it writes anything. The statement locks the row and does not write it, since
/// the insert of another claim would wait for a write.
///
/// If the owner is paused in the middle, the server ends the transaction when the lease is over. The owner has at least one
/// second, since it keeps an expired lease until another run takes the key over. A shorter limit that was set before stays. The
/// statement restores `lock_timeout` for the statements that follow. It turns `synchronous_commit` on, because the answer may leave
/// only after a commit that lasts.
///
/// Above READ COMMITTED, the row may look as it did before the transaction waited for it. Then the statement locks nothing.
const FENCE: &str = "
WITH t AS MATERIALIZED (
  SELECT current_setting('transaction_isolation') AS isolation, current_setting('lock_timeout') AS before,
    pg_current_xact_id_if_assigned() IS NOT NULL AS has_written, set_config('lock_timeout', $5, true) AS lock_timeout),
l AS MATERIALIZED (
  SELECT k.lease_until FROM {table} k, t
  WHERE k.scope = $1 AND k.key = $2 AND k.operation = $3 AND k.token = $4 AND k.status = 'in_progress'
    AND t.isolation = 'read committed' AND t.lock_timeout IS NOT NULL FOR NO KEY UPDATE OF k),
h AS MATERIALIZED (SELECT max(lease_until) AS lease_until FROM l)
SELECT t.isolation = 'read committed' AS read_committed, h.lease_until IS NOT NULL AS held, t.has_written,
  {backend}, {standbys},
  set_config('lock_timeout', t.before, true) AS lock_timeout,
  CASE WHEN current_setting('synchronous_commit') = 'off' THEN set_config('synchronous_commit', 'on', true) END AS durable,
  CASE WHEN h.lease_until IS NOT NULL THEN set_config('idle_in_transaction_session_timeout', LEAST(
    NULLIF(extract(epoch FROM current_setting('idle_in_transaction_session_timeout')::interval) * 1000, 0),
    GREATEST(1000, ceil(extract(epoch FROM h.lease_until - clock_timestamp()) * 1000)))::bigint::text, true) END AS idle_timeout
FROM t, h";

#[cfg(test)]
#[cfg(feature = "__test")]
mod tests;
