DELETE FROM keys; DELETE FROM parts; DELETE FROM outbox; DELETE FROM inbox; DELETE FROM decisions;
SET bytea_output = escape;
-- A lock that a statement waits for is never released, so this only ends a wait in vain.
SET lock_timeout = '100ms';
-- As on the store's own connections.
SET plan_cache_mode = force_generic_plan; SET enable_seqscan = off; SET enable_bitmapscan = off;
SET enable_hashjoin = off; SET enable_mergejoin = off; SET jit = off;
