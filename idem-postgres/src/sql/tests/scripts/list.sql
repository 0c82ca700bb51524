-- The lists and counts of the console.

PREPARE it (bigint, bigint, uuid, text, text, bytea, text, text, bigint, bool) AS list_newest | list_in_scope | list_in_progress | citus_list_in_progress;
CALL without_indexes();
INSERT INTO keys (key, operation, created_at) VALUES ('low', id(1), to_timestamp(2)), ('old', id(9), to_timestamp(1)),
  ('high', id(2), to_timestamp(2)), ('cursor', id(3), to_timestamp(2)), ('too old', id(1), to_timestamp(0)),
  ('too new', id(1), to_timestamp(3));
EXECUTE it (1000000, 2000000, id(3), NULL, 's', NULL, NULL, NULL, 9, false);
--> key
--> high
--> low
--> old
EXECUTE it (1000000, 2000000, id(3), NULL, 's', NULL, NULL, NULL, 1, false);
--> key
--> high
DELETE FROM keys;
INSERT INTO keys (scope, key, status, fingerprint) VALUES ('s', 'it', 'in_progress', '1a'),
  ('t', 'scope', 'in_progress', '1a'), ('s', 'state', 'failed', '1a'), ('s', 'request', 'in_progress', '1b');
EXECUTE it (1, stamp(1), id(1), 'in_progress', 's', '1a', NULL, NULL, 9, false);
--> key
--> it
DELETE FROM keys;
INSERT INTO keys (key, operation, request_route, recovery_data) VALUES ('request', id(5), 'r', NULL),
  ('sealed', id(4), 'idem:sealed r', NULL), ('journal', id(3), NULL, '{"r"}'), ('long', id(2), NULL, '\000'),
  ('another', id(1), 'rr', '{"rr"}');
EXECUTE it (1, stamp(1), id(1), NULL, 's', NULL, 'r', '"r"', 9, false);
--> key
--> request
--> sealed
--> journal
--> long
DELETE FROM keys;
INSERT INTO keys (key, operation, recovery_point) VALUES ('answered', id(3), 'idem:answered'), ('other', id(2), 'P'), ('none', id(1), NULL);
EXECUTE it (1, stamp(1), id(1), NULL, 's', NULL, NULL, NULL, 9, true);
--> key
--> other
--> none
EXECUTE it (1, stamp(1), id(1), NULL, 's', NULL, NULL, NULL, 1, false);
--> key
--> answered

PREPARE it (bigint, bigint, uuid, text, text, bytea, text, text, bigint, bool) AS list_in_scope;
INSERT INTO keys (key) VALUES ('a');
EXECUTE it (1, stamp(1), id(1), NULL, NULL, NULL, NULL, NULL, 9, false);
--> key

PREPARE it (bigint, bigint, uuid, text, text, bytea, text, text, bigint, bool) AS list_in_progress;
-- It reads only the flagged records, and those that the sweep has not looked at. Each comes once.
INSERT INTO keys (key, is_late, created_at) VALUES ('flagged', true, in_hours(-9)), ('passed', false, in_hours(-8)),
  ('new', false, in_hours(-2)), ('both', true, in_hours(-1));
BEGIN; UPDATE idempotency_key_late SET looked_until = in_hours(-5); --
EXECUTE it (1, stamp(1), id(1), NULL, NULL, NULL, NULL, NULL, 9, false); ROLLBACK;
--> key
--> both
--> new
--> flagged

PREPARE it (bigint, bigint, uuid, text, text, bytea, text, text, bigint, bool) AS citus_list_in_progress;
INSERT INTO keys (key, ended_at) VALUES ('open', NULL), ('ended', now());
EXECUTE it (1, stamp(1), id(1), NULL, NULL, NULL, NULL, NULL, 9, false);
--> key
--> open

PREPARE it (bigint, bigint, bigint) AS list_window;
CALL without_indexes();
INSERT INTO keys (key, created_at) SELECT n, to_timestamp(n) FROM generate_series(1, 6) n;
EXECUTE it (2000000, 6000000, 1);
--> created_at
--> 4000000
EXECUTE it (2000000, 6000000, 4);
--> created_at

PREPARE it (text, bigint) AS count_scope;
INSERT INTO keys (scope, key) VALUES ('s', 'a'), ('s', 'b'), ('t', 'a');
EXECUTE it ('s', 9); EXECUTE it ('s', 1);
--> records
--> 2
--> 1

PREPARE it (bigint, bigint) AS count_begun;
INSERT INTO keys (key, created_at) SELECT n, to_timestamp(n) FROM generate_series(1, 6) n;
EXECUTE it (2000000, 5000000);
--> records
--> 3

PREPARE it (bigint) AS count_states | citus_count_states;
CALL without_indexes();
INSERT INTO keys (key, status, created_at, lease_until) VALUES ('old', 'completed', in_hours(-9), in_hours(1)),
  ('runs', 'in_progress', in_hours(-8), in_hours(1)), ('stuck', 'in_progress', in_hours(-4), in_hours(-1)),
  ('a', 'completed', in_hours(-3), in_hours(1)), ('b', 'completed', in_hours(-2), in_hours(1)),
  ('c', 'failed', in_hours(-1), in_hours(1)), ('tombstone', 'completed', 'epoch', in_hours(1));
EXECUTE it (4); EXECUTE it (9);
--> newest | completed | failed | running
--> 4      | 2         | 1      | 1
--> 6      | 3         | 1      | 1

PREPARE it (bigint) AS count_states;
INSERT INTO keys (key, is_late, created_at) VALUES ('flagged', true, in_hours(-9)), ('passed', false, in_hours(-8)),
  ('new', false, in_hours(-2)), ('both', true, in_hours(-1));
BEGIN; UPDATE idempotency_key_late SET looked_until = in_hours(-5); EXECUTE it (1); ROLLBACK;
--> running
--> 3

PREPARE it (bigint) AS citus_count_states;
INSERT INTO keys (key, ended_at) VALUES ('open', NULL), ('ended', now());
EXECUTE it (1);
--> running
--> 1

PREPARE it (uuid, bigint) AS messages_of;
CALL without_indexes();
-- Of each state, the older message is outside a window of one.
INSERT INTO outbox (id, seq, operation, created_at, dead_at, published_at, expires_at) VALUES
  (id(1), 6, id(1), in_hours(-9), NULL, NULL, NULL), (id(2), 5, id(1), in_hours(-8), NULL, NULL, NULL),
  (id(3), 4, id(1), in_hours(-1), in_hours(-2), NULL, NULL), (id(4), 3, id(1), in_hours(-1), in_hours(-1), NULL, NULL),
  (id(5), 2, id(1), in_hours(-1), NULL, now(), in_hours(1)), (id(6), 1, id(1), in_hours(-1), NULL, now(), in_hours(2));
EXECUTE it (id(1), 1);
--> seq
--> 1
--> 3
--> 5
EXECUTE it (id(2), 9);
--> seq
INSERT INTO outbox (id, operation) SELECT id(n), id(3) FROM generate_series(10, 110) n;
BEGIN; CREATE TEMP TABLE found AS EXECUTE it (id(3), 999); SELECT count(*) FROM found;
--> count
--> 100

PREPARE it (bigint, bigint, uuid, text, bigint, bigint) AS waiting_jobs;
CALL without_indexes();
INSERT INTO outbox (id, seq, topic, content_type, due_at) SELECT id(n), n, topic, type, in_hours(hours) FROM (VALUES
  (5, 'a', 'application/vnd.idem.job.v2+json', -1), (4, 'a', 'application/json', -2),
  (3, 'b', 'application/vnd.idem.job.v1+json', -3), (2, 'a', 'application/json', -4),
  (6, 'a', 'application/vnd.idem.job.v1+json', -5)) m (n, topic, type, hours);
INSERT INTO outbox (id, content_type, due_at, dead_at, published_at, expires_at) VALUES
  (id(7), 'application/vnd.idem.job.v1+json', in_hours(-9), NULL, now(), now()),
  (id(8), 'application/vnd.idem.job.v1+json', in_hours(-9), now(), NULL, NULL);
EXECUTE it (0, 0, id(1), NULL, 9, 9);
--> seq | is_wanted | is_last
--> 6   | t         | f
--> 3   | t         | f
--> 5   | t         | f
-- The end of the window is returned although it is no job.
EXECUTE it (0, 0, id(1), 'a', 4, 9);
--> seq | is_wanted | is_last
--> 6   | t         | f
--> 4   | f         | t
EXECUTE it ((extract(epoch FROM in_hours(-4)) * 1e6)::bigint, 0, id(1), NULL, 9, 1);
--> seq
--> 3

PREPARE it (bigint, bigint, uuid, text, bigint, bigint) AS dead_jobs;
CALL without_indexes();
INSERT INTO outbox (id, seq, topic, content_type, dead_at) SELECT id(n), n, topic, type, in_hours(hours) FROM (VALUES
  (5, 'a', 'application/vnd.idem.job.v2+json', -1), (4, 'a', 'application/json', -2),
  (3, 'b', 'application/vnd.idem.job.v1+json', -3), (2, 'a', 'application/json', -4),
  (6, 'a', 'application/vnd.idem.job.v1+json', -5)) m (n, topic, type, hours);
INSERT INTO outbox (id, content_type, due_at, dead_at, published_at, expires_at) VALUES
  (id(7), 'application/vnd.idem.job.v1+json', in_hours(-9), NULL, now(), now()),
  (id(8), 'application/vnd.idem.job.v1+json', in_hours(-9), NULL, NULL, NULL);
EXECUTE it (0, 0, id(1), NULL, 9, 9);
--> seq | is_wanted | is_last
--> 6   | t         | f
--> 3   | t         | f
--> 5   | t         | f
-- The end of the window is returned although it is no job.
EXECUTE it (0, 0, id(1), 'a', 4, 9);
--> seq | is_wanted | is_last
--> 6   | t         | f
--> 4   | f         | t
EXECUTE it ((extract(epoch FROM in_hours(-4)) * 1e6)::bigint, 0, id(1), NULL, 9, 1);
--> seq
--> 3

PREPARE it (uuid[]) AS find_messages;
INSERT INTO outbox (id, payload) VALUES (id(1), 'wanted'), (id(2), 'other');
EXECUTE it (ids(1, 3));
--> payload
--> wanted

PREPARE it (bigint, bigint) AS failing_events;
CALL without_indexes();
INSERT INTO outbox (id, seq, content_type, error, created_at) SELECT id(n), n, type, error, in_hours(hours) FROM (VALUES
  (5, 'application/json', 'refused', -1), (4, 'application/json', NULL, -2), (3, 'application/json', 'refused', -3),
  (2, 'application/vnd.idem.job.v1+json', 'failed', -4), (6, 'application/json', 'refused', -5)) m (n, type, error, hours);
INSERT INTO outbox (id, error, created_at, dead_at, published_at, expires_at) VALUES
  (id(7), 'refused', in_hours(-9), NULL, now(), now()),
  (id(8), 'refused', in_hours(-9), now(), NULL, NULL);
EXECUTE it (9, 9);
--> seq
--> 6
--> 3
--> 5
EXECUTE it (3, 9);
--> seq
--> 6
--> 3
EXECUTE it (9, 1);
--> seq
--> 6
