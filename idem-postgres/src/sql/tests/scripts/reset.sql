-- New files, so that no plan and no order of rows depends on the sections before.
TRUNCATE idempotency_key, idempotency_key_part, idempotency_key_outbox, idempotency_key_inbox, idempotency_key_decision,
  idempotency_key_action;
SET bytea_output = escape;
-- A lock that a statement waits for is never released, so this only ends a wait in vain.
SET lock_timeout = '100ms';
-- As on the store's own connections.
SET plan_cache_mode = force_generic_plan; SET enable_seqscan = off; SET enable_bitmapscan = off;
SET enable_hashjoin = off; SET enable_mergejoin = off; SET jit = off;
