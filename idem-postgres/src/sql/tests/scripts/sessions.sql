-- The first and last statements of the application's transactions.

PREPARE it (text, text, uuid, bigint, text) AS fence | citus_fence;
INSERT INTO keys (key, status, lease_until) VALUES
  ('a', 'in_progress', in_hours(1)), ('released', 'failed', in_hours(1));
-- Only the owner holds the record, and only at READ COMMITTED. Above it, the fence does not even wait.
EXECUTE it ('t', 'a', id(1), 1, '1s'); EXECUTE it ('s', 'b', id(1), 1, '1s'); EXECUTE it ('s', 'a', id(2), 1, '1s'); --
EXECUTE it ('s', 'a', id(1), 2, '1s'); EXECUTE it ('s', 'released', id(1), 1, '1s');
--> read_committed | held | has_written | idle_timeout
--> t              | f    | f           | null
--> t              | f    | f           | null
--> t              | f    | f           | null
--> t              | f    | f           | null
--> t              | f    | f           | null
/* other */ BEGIN; SELECT FROM keys FOR UPDATE;
BEGIN ISOLATION LEVEL SERIALIZABLE; EXECUTE it ('s', 'a', id(1), 1, '1s'); END;
--> read_committed | held
--> f              | f
/* other */ ROLLBACK;

PREPARE it (text, text, uuid, bigint, text) AS fence | citus_fence | fast_fence | citus_fast_fence;
INSERT INTO keys (key, lease_until) VALUES ('a', in_hours(1)), ('late', in_hours(-1));
-- It locks the record, and notices what the transaction has written before.
BEGIN; EXECUTE it ('s', 'a', id(1), 1, '1s'); EXECUTE it ('s', 'a', id(1), 1, '1s');
--> read_committed | held | has_written
--> t              | t    | f
--> t              | t    | t
SELECT current_setting('lock_timeout') AS lock_timeout,
  round(extract(epoch FROM current_setting('idle_in_transaction_session_timeout')::interval) / 3600) AS idle_hours;
--> lock_timeout | idle_hours
--> 100ms        | 1
/* other */ SELECT FROM keys WHERE key = 'a' FOR NO KEY UPDATE NOWAIT;
--> error 55P03
ROLLBACK;
-- An idle owner has at least a second, and a shorter limit of the session stays.
EXECUTE it ('s', 'late', id(1), 1, '1s');
--> idle_timeout
--> 1s
BEGIN; SET LOCAL idle_in_transaction_session_timeout = '10min'; EXECUTE it ('s', 'a', id(1), 1, '1s'); END;
--> idle_timeout
--> 10min
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it ('s', 'a', id(1), 1, '1s'); SHOW synchronous_commit; END; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it ('s', 'a', id(1), 1, '1s'); SHOW synchronous_commit; END;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it AS before_commit | identity;
-- The commit waits at least for the disk, and a stronger setting stays.
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it; SHOW synchronous_commit; END; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it; SHOW synchronous_commit; END;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (text, text, text) AS role_of_store;
-- A role keeps its place only if it has the right, and can reach the schema.
BEGIN; SET LOCAL ROLE pg_read_all_data; EXECUTE it ('scripts', 'scripts.idempotency_key', 'SELECT'); ROLLBACK; --
BEGIN; SET LOCAL ROLE pg_read_all_data; EXECUTE it ('scripts', 'scripts.idempotency_key', 'UPDATE'); ROLLBACK; --
BEGIN; SET LOCAL ROLE pg_monitor; EXECUTE it ('scripts', 'scripts.idempotency_key', 'SELECT'); ROLLBACK;
--> theirs           | ours
--> null             | null
--> pg_read_all_data | none
--> pg_monitor       | none
-- Row-level security could hide the record, but a login without the right would do no better.
BEGIN; ALTER TABLE scripts.idempotency_key ENABLE ROW LEVEL SECURITY; --
SET LOCAL ROLE pg_read_all_data; EXECUTE it ('scripts', 'scripts.idempotency_key', 'SELECT'); --
CREATE ROLE mere_login NOINHERIT IN ROLE pg_read_all_data; SET LOCAL SESSION AUTHORIZATION mere_login; --
SET LOCAL ROLE pg_read_all_data; EXECUTE it ('scripts', 'scripts.idempotency_key', 'SELECT'); ROLLBACK;
--> theirs           | ours
--> pg_read_all_data | none
--> null             | null
