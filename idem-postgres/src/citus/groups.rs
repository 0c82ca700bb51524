//! Groups on tables that are distributed by scope. Each has the calls of one scope, and so stays on one shard.
//!
//! A group costs Citus several times as much as a single call, so only a busy scope gets them.

use std::{
    collections::HashMap,
    ops::Deref,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use idem_core::KeyId;
use sqlx::SqlStr;

use super::{Distribution, forms::filled};
use crate::{
    PostgresStore, Settings,
    keys::{group::Groups, sql::JUDGE},
};

/// A scope with more calls in flight is busy.
const BUSY: usize = 8;

/// The scopes that have calls in flight.
#[derive(Default)]
pub(crate) struct Scopes(Mutex<HashMap<String, InFlight>>);

#[derive(Default)]
struct InFlight {
    calls: usize,
    groups: Option<Arc<Groups>>,
}

impl Scopes {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, InFlight>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The groups that one call may join. It counts as in flight until this is dropped.
pub(crate) struct Seat<'a> {
    store: &'a PostgresStore,
    scope: Option<&'a str>,
    groups: Option<Arc<Groups>>,
}

impl PostgresStore {
    pub(crate) fn groups_of<'a>(&'a self, id: &'a KeyId) -> Seat<'a> {
        let citus = self.sessions.citus();
        let may_group = || citus.distribution() == Some(Distribution::Scope) && self.sessions.is_direct();
        let Some(forms) = citus.forms().filter(|_| may_group()) else {
            return Seat { store: self, scope: None, groups: None };
        };
        let (Sql { ends, marks, seeks }, scope) = (&forms.groups, id.scope().as_str());
        let mut scopes = self.scopes.lock();
        let it = scopes.entry(scope.to_owned()).or_default();
        it.calls += 1;
        let is_busy = it.calls > BUSY;
        #[cfg(feature = "__test")]
        let is_busy = is_busy || self.sessions.is_always_grouped();
        let groups = is_busy.then(|| {
            Arc::clone(
                it.groups.get_or_insert_with(|| Arc::new(self.groups.for_one_scope(ends, marks, seeks))),
            )
        });
        Seat { store: self, scope: Some(scope), groups }
    }
}

impl Deref for Seat<'_> {
    type Target = Groups;

    fn deref(&self) -> &Groups {
        self.groups.as_deref().unwrap_or(&self.store.groups)
    }
}

impl Drop for Seat<'_> {
    fn drop(&mut self) {
        let Some(scope) = self.scope else { return };
        let mut scopes = self.store.scopes.lock();
        match scopes.get_mut(scope) {
            Some(it) if it.calls > 1 => it.calls -= 1,
            _ => drop(scopes.remove(scope)),
        }
    }
}

/// The statements of `keys/group/sql.rs` for one scope, with the same parameters and results.
pub(super) struct Sql {
    ends: SqlStr,
    marks: SqlStr,
    seeks: SqlStr,
}

impl Sql {
    pub(super) fn of(settings: &Settings) -> Self {
        let sql = |template: &str| {
            let template = template
                .replace("{begin}", BEGIN)
                .replace("{row}", ROW)
                .replace("{scope}", "($1::text[])[1]")
                .replace(
                    "{judge}",
                    &JUDGE.replace("$3", "r.attempt").replace("$5::bytea[]", "ARRAY[r.print]"),
                );
            filled(&template, settings)
        };
        Self { ends: sql(ENDS), marks: sql(MARKS), seeks: sql(SEEKS) }
    }
}

const BEGIN: &str = "WITH t AS MATERIALIZED (SELECT set_config('lock_timeout', '50ms', true) AS lock_timeout, clock_timestamp() AS now)";

/// A worker lacks the planner settings of the store's connections, and may take a large scope for a small one.
/// The limit makes it look up each key.
const ROW: &str = "LATERAL (SELECT * FROM {table} WHERE scope = {scope} AND key = r.key LIMIT 1) k";

/// `f` runs on the worker, and its lock timeout lasts for the insert that follows in the same transaction.
const SEEKS: &str = "
WITH f AS MATERIALIZED (
  {begin}
  SELECT r.n, t.now, k.status IS NULL AS is_free, {judge}
  FROM t CROSS JOIN unnest($2::text[], $4::uuid[], $5::bytea[]) WITH ORDINALITY AS r (key, attempt, print, n)
  LEFT JOIN {row} ON true WHERE t.lock_timeout IS NOT NULL),
ins AS (
  INSERT INTO {table} ({begun}, recovery_point, recovery_data)
  SELECT r.scope, r.key, r.new, r.attempt, 1, r.print, 'in_progress', 1, num_nonnulls(r.point),
    f.now, f.now + r.lease * interval '1 microsecond',
    CASE WHEN r.point IS NULL THEN 'infinity' ELSE coalesce(f.now + r.span * interval '1 microsecond', '-infinity') END,
    f.now, f.now + (r.lease + r.retention) * interval '1 microsecond', r.route, r.data, r.name, r.point, r.journal
  FROM f JOIN unnest($1::text[], $2::text[], $3::uuid[], $4::uuid[], $5::bytea[], $6::bigint[], $7::bigint[], $8::text[],
      $9::bytea[], $10::bool[], $11::text[], $12::text[], $13::bytea[], $14::bigint[]) WITH ORDINALITY
    AS r (scope, key, new, attempt, print, lease, retention, route, data, is_claim, name, point, journal, span, n) USING (n)
  WHERE f.is_free AND r.is_claim ORDER BY r.key COLLATE \"C\"
  ON CONFLICT (scope, key) DO NOTHING
  RETURNING attempt, operation, token, fingerprint, checkpoint)
SELECT n, NULL::uuid AS attempt, judged, operation, token, fingerprint, response_code, response_headers, response_body,
  lease_left, since
FROM f WHERE NOT is_free
UNION ALL
SELECT NULL, attempt, CASE WHEN checkpoint = 0 THEN 'new' ELSE 'marked' END, operation, token, fingerprint,
  NULL, NULL, NULL, NULL, NULL FROM ins";

const MARKS: &str = "
{begin},
r AS MATERIALIZED (
  SELECT r.*, t.now + r.span * interval '1 microsecond' AS until
  FROM t, unnest($2::text[], $3::uuid[], $4::bigint[], $5::bigint[], $6::text[], $7::bytea[], $8::text[], $9::bigint[])
    WITH ORDINALITY AS r (key, operation, token, checkpoint, name, data, repeat, span, n)
  WHERE t.lock_timeout IS NOT NULL ORDER BY r.key COLLATE \"C\"),
u AS (
  UPDATE {table} k
  SET checkpoint = r.checkpoint, recovery_point = r.name, recovery_data = r.data, version = k.version + 1,
      repeat_until = CASE WHEN r.repeat = 'always' THEN 'infinity' WHEN r.repeat = 'never' THEN '-infinity'
        WHEN r.repeat = 'until' THEN LEAST(k.repeat_until, r.until) ELSE k.repeat_until END
  FROM r
  WHERE k.scope = {scope} AND k.key = ANY ($2) AND k.key = r.key AND k.operation = r.operation AND k.token = r.token
    AND k.status = 'in_progress' AND k.checkpoint < r.checkpoint
  RETURNING r.n)
SELECT n FROM u";

const ENDS: &str = "
{begin},
r AS MATERIALIZED (
  SELECT r.*, t.now, t.now + r.retention * interval '1 microsecond' AS kept_until
  FROM t, unnest($2::text[], $3::uuid[], $4::bigint[], $5::smallint[], $6::bytea[], $7::bytea[], $8::bigint[])
    WITH ORDINALITY AS r (key, operation, token, code, headers, body, retention, n)
  WHERE t.lock_timeout IS NOT NULL ORDER BY r.key COLLATE \"C\"),
u AS (
  UPDATE {table} k
  SET status = 'completed', response_code = r.code, response_headers = r.headers, response_body = r.body,
      version = k.version + 1, request_route = NULL, request_data = NULL, is_late = false,
      ended_at = r.now, expires_at = GREATEST(k.expires_at, r.kept_until)
  FROM r
  WHERE k.scope = {scope} AND k.key = ANY ($2) AND k.key = r.key AND k.operation = r.operation AND k.token = r.token
    AND k.status = 'in_progress'
  RETURNING r.n)
SELECT n FROM u";
