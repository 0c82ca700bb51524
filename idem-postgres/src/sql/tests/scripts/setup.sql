CREATE FUNCTION id(n int) RETURNS uuid RETURN lpad(n::text, 32, '0')::uuid;
CREATE FUNCTION ids(VARIADIC n int[]) RETURNS uuid[] RETURN ARRAY(SELECT id(it) FROM unnest(n) it);
CREATE FUNCTION n(id uuid) RETURNS text RETURN ltrim(id::text, '0-');
-- A span in microseconds, a time, the same in microseconds, and a time in whole hours from now.
CREATE FUNCTION span(hours int) RETURNS bigint RETURN hours * 3600000000;
CREATE FUNCTION in_hours(hours int) RETURNS timestamptz RETURN now() + hours * interval '1 hour';
CREATE FUNCTION stamp(hours int) RETURNS bigint RETURN extract(epoch FROM in_hours(hours)) * 1000000;
CREATE FUNCTION hours(at timestamptz) RETURNS text
  RETURN CASE WHEN isfinite(at) THEN round(extract(epoch FROM at - now()) / 3600)::text ELSE at::text END;
-- The same value for each row of a group.
CREATE FUNCTION times(count int, value anyelement) RETURNS anyarray LANGUAGE sql
  AS 'SELECT array_fill(value, ARRAY[count])';
-- An index would return the rows in the right order by itself.
CREATE PROCEDURE without_indexes() LANGUAGE sql
  AS 'SET enable_indexscan = off; SET enable_indexonlyscan = off; SET enable_seqscan = on';
-- Returns when another session waits for this one.
CREATE PROCEDURE until_waited_for() LANGUAGE plpgsql AS $$ BEGIN
  FOR try IN 1..6000 LOOP
    EXIT WHEN EXISTS (SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid)));
    PERFORM pg_sleep(0.01);
  END LOOP;
END $$;

-- For rows that no store could have written.
ALTER TABLE idempotency_key ALTER lease_until DROP NOT NULL, ALTER repeat_until DROP NOT NULL;

CREATE VIEW keys AS TABLE idempotency_key;
ALTER TABLE keys ALTER scope SET DEFAULT 's', ALTER operation SET DEFAULT id(1), ALTER attempt SET DEFAULT id(1),
  ALTER token SET DEFAULT 1, ALTER fingerprint SET DEFAULT '1a', ALTER status SET DEFAULT 'in_progress',
  ALTER version SET DEFAULT 1, ALTER checkpoint SET DEFAULT 0, ALTER claimed_at SET DEFAULT in_hours(-1),
  ALTER lease_until SET DEFAULT in_hours(1), ALTER repeat_until SET DEFAULT 'infinity',
  ALTER created_at SET DEFAULT in_hours(-1), ALTER expires_at SET DEFAULT in_hours(10), ALTER name SET DEFAULT '';

CREATE VIEW parts AS TABLE idempotency_key_part;
ALTER TABLE parts ALTER scope SET DEFAULT 's', ALTER key SET DEFAULT 'a', ALTER operation SET DEFAULT id(1),
  ALTER checkpoint SET DEFAULT 1, ALTER is_first SET DEFAULT true, ALTER expires_at SET DEFAULT in_hours(10);

CREATE VIEW outbox AS TABLE idempotency_key_outbox;
ALTER TABLE outbox ALTER seq SET DEFAULT 1, ALTER topic SET DEFAULT 't', ALTER content_type SET DEFAULT 'c',
  ALTER headers SET DEFAULT '', ALTER payload SET DEFAULT '', ALTER created_at SET DEFAULT in_hours(-1),
  ALTER due_at SET DEFAULT in_hours(-1);

CREATE VIEW inbox AS TABLE idempotency_key_inbox;
ALTER TABLE inbox ALTER consumer SET DEFAULT 'c', ALTER received_at SET DEFAULT in_hours(-1),
  ALTER expires_at SET DEFAULT in_hours(10);

CREATE VIEW decisions AS TABLE idempotency_key_decision;
ALTER TABLE decisions ALTER scope SET DEFAULT 's', ALTER operation SET DEFAULT id(1),
  ALTER decision SET DEFAULT 'not_done', ALTER decided_by SET DEFAULT 'a', ALTER reason SET DEFAULT 'b';

CREATE VIEW actions AS TABLE idempotency_key_action;
ALTER TABLE actions ALTER scope SET DEFAULT 's', ALTER key SET DEFAULT 'a', ALTER operation SET DEFAULT id(1),
  ALTER action SET DEFAULT 'stopped', ALTER subject SET DEFAULT '', ALTER decided_by SET DEFAULT 'a',
  ALTER reason SET DEFAULT 'b', ALTER decided_at SET DEFAULT now();

-- Statistics would change the plans in the middle of a run.
ALTER TABLE idempotency_key SET (autovacuum_enabled = false);
ALTER TABLE idempotency_key_part SET (autovacuum_enabled = false);
ALTER TABLE idempotency_key_outbox SET (autovacuum_enabled = false);
ALTER TABLE idempotency_key_inbox SET (autovacuum_enabled = false);
ALTER TABLE idempotency_key_decision SET (autovacuum_enabled = false);
ALTER TABLE idempotency_key_action SET (autovacuum_enabled = false);
