-- The inbox and the outbox.

PREPARE it (text, text[], bigint, text) AS inbox_once | citus_inbox_once;
INSERT INTO inbox (consumer, event) VALUES ('c', 'seen'), ('d', 'a');
-- New events are marked in the order given, and the lock timeout of the transaction stays.
BEGIN; EXECUTE it ('c', '{b, seen, a}', span(5), '1h');
--> fresh
--> {b,a}
SHOW lock_timeout;
--> lock_timeout
--> 100ms
COMMIT;
SELECT event, hours(received_at) AS received, hours(expires_at) AS expires FROM inbox WHERE consumer = 'c' ORDER BY event;
--> event | received | expires
--> a     | 0        | 5
--> b     | 0        | 5
--> seen  | -1       | 10
/* other */ BEGIN; INSERT INTO inbox (event) VALUES ('under way');
SET lock_timeout = 0; SET statement_timeout = '1min';
EXECUTE it ('c', '{under way}', span(5), '10ms');
--> error 55P03

PREPARE it (bigint) AS inbox_sweep;
-- Expired markers go, the oldest first. A locked one is skipped.
CALL without_indexes();
INSERT INTO inbox (consumer, event, expires_at) VALUES ('c', 'young', in_hours(1)), ('d', 'a', in_hours(-1)),
  ('c', 'b', in_hours(-2)), ('c', 'a', in_hours(-3)), ('c', 'locked', in_hours(-4));
/* other */ BEGIN; SELECT FROM inbox WHERE event = 'locked' FOR UPDATE;
EXECUTE it (1);
SELECT consumer, event FROM inbox WHERE event IN ('a', 'b') ORDER BY consumer, event;
--> consumer | event
--> c        | b
--> d        | a
BEGIN; EXECUTE it (10);
--> swept
--> 2
/* other */ SELECT event FROM inbox WHERE event = 'young' FOR UPDATE NOWAIT;

PREPARE it (uuid[], uuid, text[], text[], text[], bytea[], bytea[], bigint[]) AS outbox_add;
-- A message comes after the waiting ones of its order key, also if the clock has gone back. A known id changes nothing.
CALL without_indexes();
INSERT INTO outbox (id, order_key, seq) VALUES
  (id(1), 'ahead', 5e15), (id(2), 'ahead', 6e15), (id(3), 'other', 7e15), (id(4), 'behind', 1);
INSERT INTO outbox (id, order_key, seq, published_at, expires_at) VALUES (id(5), 'ahead', 8e15, now(), now());
EXECUTE it (ids(11, 12, 1), id(9), '{T1, T2, T}', '{ahead, behind, NULL}', '{C1, C2, C}', '{H1, H2, H}', '{P1, P2, P}',
  ARRAY[0, (extract(epoch FROM in_hours(3)) * 1e6)::bigint, 0]);
SELECT *, n(id) AS n, hours(created_at) AS created, hours(due_at) AS due,
  CASE WHEN seq > 6e15 THEN (seq - 6e15)::text ELSE hours(to_timestamp(seq / 1e6)) END AS place
FROM outbox WHERE operation = id(9) ORDER BY id;
--> n  | topic | order_key | content_type | headers | payload | created | due | place
--> 11 | T1    | ahead     | C1           | H1      | P1      | 0       | 0   | 1
--> 12 | T2    | behind    | C2           | H2      | P2      | 3       | 3   | 0

PREPARE it (uuid, bigint, bigint, bool, text[], bigint, text[], text[], bigint[], text[], text[]) AS outbox_claim | citus_outbox_claim;
-- Due messages, the longest due first. They are returned in their order.
CALL without_indexes();
INSERT INTO outbox (id, seq, topic, due_at, token) VALUES (id(1), 1, 't', in_hours(-1), NULL),
  (id(2), 3, 't', in_hours(-3), NULL), (id(3), 2, 't', in_hours(-2), id(8)), (id(4), 1, 't', in_hours(1), NULL),
  (id(5), 1, 'paused', in_hours(-9), NULL), (id(6), 1, 't', to_timestamp(1), NULL);
INSERT INTO outbox (id, due_at, published_at, expires_at, dead_at) VALUES
  (id(7), in_hours(-9), now(), now(), NULL), (id(8), in_hours(-9), NULL, NULL, now());
EXECUTE it (id(9), span(2), 2, false, '{}', 2000000, '{paused}', '{}', '{}', '{}', NULL);
--> claimed | was_abandoned | tries
--> t       | t         | 1
--> t       | f         | 1
SELECT n(id) AS n, tries, hours(due_at) AS due FROM outbox WHERE token = id(9) ORDER BY id;
--> n | tries | due
--> 2 | 1     | 2
--> 3 | 1     | 2
EXECUTE it (id(10), span(2), 10, false, '{}', 2000000, '{paused}', '{}', '{}', '{}', NULL);
SELECT n(id) AS n FROM outbox WHERE token = id(10);
--> n
--> 1
-- It reports how far the time of a delayed job lies ahead.
INSERT INTO outbox (id, created_at) VALUES (id(20), in_hours(3));
BEGIN; CREATE TEMP TABLE early AS EXECUTE it (id(11), span(2), 10, false, '{}', 2000000, '{paused}', '{}', '{}', '{}', NULL);
SELECT round(delay / 3.6e9) AS hours FROM early; ROLLBACK;
--> hours
--> 3
-- The first unpublished message of an order key holds the others back. They take no place in the batch.
DELETE FROM outbox;
INSERT INTO outbox (id, order_key, seq, topic, payload, due_at, dead_at, published_at, expires_at) VALUES
  (id(2),  'waits',   2, 't',      'held',   in_hours(-1), NULL,  NULL,  NULL),
  (id(1),  'waits',   1, 't',      'waits',  in_hours(1),  NULL,  NULL,  NULL),
  (id(3),  'dead',    1, 't',      'dead',   in_hours(-1), now(), NULL,  NULL),
  (id(4),  'dead',    2, 't',      'behind', in_hours(-1), NULL,  NULL,  NULL),
  (id(5),  'paused',  1, 'paused', 'paused', in_hours(-1), NULL,  NULL,  NULL),
  (id(6),  'paused',  2, 't',      'held',   in_hours(-1), NULL,  NULL,  NULL),
  (id(7),  'free',    1, 't',      'done',   in_hours(1),  NULL,  now(), now()),
  (id(8),  'free',    3, 't',      'one',    in_hours(-1), NULL,  NULL,  NULL),
  (id(9),  'free',    4, 't',      'two',    in_hours(-1), NULL,  NULL,  NULL),
  (id(10), 'stopped', 1, 't',      'held',   in_hours(-1), NULL,  NULL,  NULL),
  (id(11), NULL,      5, 't',      'loose',  in_hours(-1), NULL,  NULL,  NULL);
BEGIN; EXECUTE it (id(9), span(2), 10, false, '{stopped}', 0, '{paused}', '{}', '{}', '{}', NULL); ROLLBACK;
--> order_key | claimed | payload
--> free      | t       | one
--> free      | t       | two
--> null      | t       | loose
-- On request a dead letter holds nothing back. Nor does a message below the floor of its key.
BEGIN; EXECUTE it (id(9), span(2), 10, true, '{stopped, free}', 0, '{paused}', '{waits}', '{2}', '{}', NULL); ROLLBACK;
--> order_key | claimed | payload
--> waits     | t       | held
--> dead      | t       | behind
--> null      | t       | loose
-- A message that another relay holds is skipped, and the later ones of its key are returned without a claim.
DELETE FROM outbox;
INSERT INTO outbox (id, order_key, seq, payload) VALUES (id(5), 'a', 5, 'locked'), (id(1), 'a', 1, 'before'),
  (id(2), 'a', 2, 'locked'), (id(3), 'a', 3, 'after'), (id(4), 'b', 4, 'other key');
/* other */ BEGIN; SELECT FROM outbox WHERE payload = 'locked' FOR UPDATE;
EXECUTE it (id(9), span(2), 10, true, '{}', 0, '{}', '{}', '{}', '{}', NULL);
--> order_key | claimed | payload
--> a         | t       | before
--> a         | f       | null
--> b         | t       | other key
-- So does a dead letter, if an earlier message is due again.
/* other */ ROLLBACK;
DELETE FROM outbox;
INSERT INTO outbox (id, order_key, seq, dead_at) VALUES (id(1), 'a', 1, NULL), (id(2), 'a', 2, now()), (id(3), 'a', 3, NULL);
EXECUTE it (id(9), span(2), 10, false, '{}', 0, '{}', '{}', '{}', '{}', NULL);
--> claimed
--> t
--> f
-- A paused topic may still offer the messages that have not failed. One that has failed holds its key back.
DELETE FROM outbox;
INSERT INTO outbox (id, order_key, seq, topic, payload, error) VALUES
  (id(1), NULL, 1, 'hooks', 'failed', 'E'), (id(2), NULL, 2, 'hooks', 'new', NULL),
  (id(3), 'a', 3, 'hooks', 'failed', 'E'), (id(4), 'a', 4, 'hooks', 'held', NULL),
  (id(5), 'b', 5, 'hooks', 'first', NULL), (id(6), 'c', 6, 'slow', 'paused', NULL), (id(7), 'c', 7, 't', 'held', NULL),
  (id(8), 'd', 8, 't', 'again', 'E'), (id(10), NULL, 9, 'slow', 'paused', NULL);
EXECUTE it (id(9), span(2), 10, false, '{}', 0, '{hooks, slow}', '{}', '{}', '{hooks}', NULL);
--> claimed | payload
--> t       | new
--> t       | first
--> t       | again
-- Only the chosen topics are claimed. A message of another topic holds its key back.
DELETE FROM outbox;
INSERT INTO outbox (id, order_key, seq, topic, payload) VALUES
  (id(1), NULL, 1, 't', 'event'), (id(2), 'a', 2, 't', 'event'), (id(3), 'a', 3, 'job', 'held'),
  (id(4), 'b', 4, 'job', 'first'), (id(5), NULL, 5, 'job', 'loose');
EXECUTE it (id(9), span(2), 10, false, '{}', 0, '{}', '{}', '{}', '{}', '{job}');
--> claimed | payload
--> t       | first
--> t       | loose

PREPARE it (text, bigint) AS outbox_backlog;
CALL without_indexes();
INSERT INTO outbox (id, order_key, seq, published_at, expires_at) VALUES (id(1), 'a', 5, NULL, NULL),
  (id(2), 'a', 4, NULL, NULL), (id(3), 'a', 3, NULL, NULL), (id(4), 'b', 2, NULL, NULL), (id(5), 'a', 1, now(), now());
EXECUTE it ('a', 2);
--> seq
--> 3
--> 4

PREPARE it (uuid, uuid[], bigint) AS outbox_mark;
-- A relay settles only the messages that it names and still has.
INSERT INTO outbox (id, token, error) VALUES (id(1), id(9), 'E'), (id(2), id(8), 'E'), (id(3), id(9), 'E');
EXECUTE it (id(9), ids(1, 2), span(5));
--> settled
--> 1
SELECT n(id) AS n, token, error, hours(published_at) AS published, hours(expires_at) AS expires FROM outbox WHERE published_at IS NOT NULL;
--> n | token | error | published | expires
--> 1 | null  | null  | 0         | 5

PREPARE it (uuid, uuid[]) AS outbox_remove;
INSERT INTO outbox (id, token) VALUES (id(1), id(9)), (id(2), id(8)), (id(3), id(9));
EXECUTE it (id(9), ids(1, 2));
SELECT n(id) AS n FROM outbox ORDER BY id;
--> n
--> 2
--> 3

PREPARE it (uuid, uuid[]) AS outbox_give_back;
INSERT INTO outbox (id, token, tries) VALUES (id(1), id(9), 2), (id(2), id(8), 2), (id(3), id(9), 2);
EXECUTE it (id(9), ids(1, 2));
SELECT n(id) AS n, tries, hours(due_at) AS due FROM outbox WHERE token IS NULL;
--> n | tries | due
--> 1 | 1     | 0

PREPARE it (uuid, uuid[], text[], bigint[], bigint[], bool[]) AS outbox_fail;
INSERT INTO outbox (id, token) VALUES (id(1), id(9)), (id(2), id(9)), (id(3), id(8)), (id(4), id(9));
EXECUTE it (id(9), ids(1, 2, 3), '{E1, E2, E3}', '{4, 5, 6}', times(3, span(2)), '{f, t, f}');
SELECT n(id) AS n, error, tries, hours(due_at) AS due, hours(dead_at) AS dead FROM outbox WHERE token IS NULL ORDER BY id;
--> n | error | tries | due | dead
--> 1 | E1    | 4     | 2   | null
--> 2 | E2    | 5     | 2   | 0

PREPARE it (bigint) AS dead_letters;
CALL without_indexes();
INSERT INTO outbox (id, topic, dead_at) VALUES (id(1), 'waits', NULL), (id(2), 'new', in_hours(-1)), (id(3), 'old', in_hours(-2));
EXECUTE it (1); EXECUTE it (10);
--> topic
--> old
--> old
--> new

PREPARE it (uuid[]) AS outbox_again;
-- Published messages and dead letters wait again. One that a relay has claimed stays as it is.
INSERT INTO outbox (id, tries, error, published_at, expires_at, dead_at, token) VALUES
  (id(1), 3, NULL, now(), now(), NULL, NULL), (id(2), 3, 'E', NULL, NULL, now(), NULL),
  (id(3), 3, NULL, NULL, NULL, NULL, id(9)), (id(4), 3, 'E', NULL, NULL, now(), NULL);
EXECUTE it (ids(1, 2, 3, 5));
--> messages
--> 3
SELECT *, n(id) AS n, hours(due_at) AS due FROM outbox WHERE tries = 0 ORDER BY id;
--> n | published_at | expires_at | dead_at | error | due
--> 1 | null         | null       | null    | null  | 0
--> 2 | null         | null       | null    | null  | 0

PREPARE it (uuid[]) AS outbox_retry;
INSERT INTO outbox (id, tries, error, dead_at) VALUES (id(1), 3, 'E', now()), (id(2), 3, 'E', NULL), (id(3), 3, 'E', now());
EXECUTE it (ids(1, 2));
SELECT *, n(id) AS n, hours(due_at) AS due FROM outbox WHERE tries = 0;
--> n | dead_at | error | due
--> 1 | null    | null  | 0

PREPARE it (uuid[]) AS outbox_discard;
INSERT INTO outbox (id, dead_at) VALUES (id(1), now()), (id(2), NULL), (id(3), now());
EXECUTE it (ids(1, 2));
SELECT n(id) AS n FROM outbox ORDER BY id;
--> n
--> 2
--> 3

PREPARE it (text[], bool) AS outbox_first_due;
CALL without_indexes();
INSERT INTO outbox (id, order_key, seq, due_at, dead_at, published_at, expires_at) VALUES
  (id(3), 'a', 3, to_timestamp(3), NULL, NULL, NULL), (id(2), 'a', 2, to_timestamp(7), NULL, NULL, NULL),
  (id(1), 'a', 1, to_timestamp(1), NULL, now(), now()), (id(4), 'dead', 1, to_timestamp(2), now(), NULL, NULL),
  (id(5), 'dead', 2, to_timestamp(5), NULL, NULL, NULL), (id(6), 'other', 0, to_timestamp(4), NULL, NULL, NULL);
EXECUTE it ('{a, dead}', false); EXECUTE it ('{a, dead}', true);
--> due_at
--> 7000000
--> 5000000

PREPARE it (uuid, bigint, bigint, bool, text[], bigint, text[], text[], bigint[], text[], text[], bigint, uuid, bigint) AS outbox_claim_window | citus_outbox_claim_window;
-- A window begins after a position, and ends with a due time. A message before it still holds its key back.
INSERT INTO outbox (id, seq, order_key, payload, due_at) VALUES
  (id(1), 9, NULL, 'earlier', to_timestamp(1)), (id(2), 2, NULL, 'before', to_timestamp(2)),
  (id(3), 2, NULL, 'first', to_timestamp(2)), (id(4), 3, 'free', 'last', to_timestamp(3)),
  (id(5), 4, NULL, 'later', to_timestamp(4)), (id(6), 5, 'left out', 'held', to_timestamp(3)),
  (id(7), 6, 'waits', 'waits', in_hours(1)), (id(8), 7, 'waits', 'held', to_timestamp(3)),
  (id(10), 1, 'passed', 'passed', to_timestamp(1)), (id(11), 8, 'passed', 'held', to_timestamp(3));
EXECUTE it (id(9), span(2), 10, false, '{left out}', 2000000, '{}', '{}', '{}', '{}', NULL, 2, id(2), 3000000);
--> claimed | payload
--> t       | first
--> t       | last
--> f       | null

PREPARE it (uuid, bigint, bigint, bool, text[], bigint, text[], text[], bigint[], text[], text[], bigint, uuid, bigint, uuid) AS outbox_claim_instant | citus_outbox_claim_instant;
-- A window within one due time begins after a position, and ends with another.
INSERT INTO outbox (id, seq, order_key, payload, due_at) VALUES
  (id(1), 3, NULL, 'earlier', to_timestamp(1)), (id(2), 2, NULL, 'before', to_timestamp(2)),
  (id(3), 2, NULL, 'first', to_timestamp(2)), (id(4), 5, 'free', 'last', to_timestamp(2)),
  (id(5), 5, NULL, 'behind', to_timestamp(2)), (id(6), 3, 'left out', 'held', to_timestamp(2)),
  (id(7), 3, 'waits', 'waits', in_hours(1)), (id(8), 4, 'waits', 'held', to_timestamp(2)),
  (id(10), 3, NULL, 'later', to_timestamp(3));
EXECUTE it (id(9), span(2), 10, false, '{left out}', 2000000, '{}', '{}', '{}', '{}', NULL, 2, id(2), 5, id(4));
--> claimed | payload
--> t       | first
--> t       | last

PREPARE it (bigint, bigint, uuid, bigint, bigint) AS outbox_window_end;
CALL without_indexes();
INSERT INTO outbox (id, seq, due_at, dead_at, published_at, expires_at) VALUES
  (id(1), 1, to_timestamp(3), NULL, NULL, NULL), (id(2), 1, to_timestamp(2), NULL, NULL, NULL),
  (id(3), 3, to_timestamp(1), NULL, NULL, NULL), (id(4), 2, to_timestamp(1), NULL, NULL, NULL),
  (id(5), 1, to_timestamp(1), NULL, NULL, NULL), (id(6), 2, to_timestamp(1), now(), NULL, NULL),
  (id(7), 2, to_timestamp(1), NULL, now(), now()), (id(8), 1, to_timestamp(9), NULL, NULL, NULL);
EXECUTE it (1000000, 1, id(5), 3000000, 2); EXECUTE it (1000000, 1, id(5), 3000000, 4); EXECUTE it (1000000, 1, id(5), 3000000, 5);
--> micros  | seq
--> 1000000 | 3
--> 3000000 | 1

PREPARE it (bigint, bigint, bigint) AS outbox_count_due;
INSERT INTO outbox (id, due_at, dead_at, published_at, expires_at) VALUES
  (id(1), to_timestamp(1), NULL, NULL, NULL), (id(2), to_timestamp(2), NULL, NULL, NULL), (id(3), in_hours(-1), NULL, NULL, NULL),
  (id(4), to_timestamp(1), now(), NULL, NULL), (id(5), to_timestamp(1), NULL, now(), now());
EXECUTE it (2000000, 0, 9);
--> until   | messages
--> 2000000 | 1
EXECUTE it (9000000000000000000, span(2), 9); EXECUTE it (9000000000000000000, 0, 1);
--> messages
--> 2
--> 1

PREPARE it (uuid[]) AS outbox_delete;
INSERT INTO outbox (id, token, dead_at, published_at, expires_at) VALUES (id(1), id(9), NULL, NULL, NULL),
  (id(2), NULL, now(), NULL, NULL), (id(3), NULL, NULL, now(), now()), (id(4), NULL, NULL, NULL, NULL);
EXECUTE it (ids(1, 2, 3));
--> messages
--> 2

PREPARE it (bigint) AS outbox_depth;
-- A delayed job does not wait before its time.
CALL without_indexes();
EXECUTE it (10);
--> waiting | dead | oldest
--> 0       | 0    | 0
INSERT INTO outbox (id, created_at, published_at, expires_at, dead_at) VALUES
  (id(1), in_hours(-1), NULL, NULL, NULL), (id(2), in_hours(-2), NULL, NULL, NULL), (id(3), in_hours(-5), now(), now(), NULL),
  (id(4), in_hours(-5), NULL, NULL, now()), (id(5), in_hours(-5), NULL, NULL, now()), (id(6), in_hours(1), NULL, NULL, NULL);
EXECUTE it (1); EXECUTE it (10);
--> waiting | dead
--> 1       | 1
--> 2       | 2
BEGIN; CREATE TEMP TABLE depth AS EXECUTE it (1); CREATE TEMP TABLE whole AS EXECUTE it (10);
SELECT round(oldest / 3.6e9) AS hours FROM (TABLE depth UNION ALL TABLE whole) d;
--> hours
--> 2
--> 2

PREPARE it (bigint) AS outbox_sweep;
-- Expired messages go, the oldest first. A locked one is skipped, and no other one is locked.
CALL without_indexes();
INSERT INTO outbox (id, published_at, expires_at) VALUES (id(1), NULL, NULL), (id(2), now(), in_hours(1)),
  (id(3), now(), in_hours(-1)), (id(4), now(), in_hours(-2)), (id(5), now(), in_hours(-3));
/* other */ BEGIN; SELECT FROM outbox WHERE id = id(5) FOR UPDATE;
EXECUTE it (1);
SELECT n(id) AS n FROM outbox WHERE id IN (id(3), id(4));
--> n
--> 3
BEGIN; EXECUTE it (10);
--> swept
--> 1
/* other */ SELECT FROM outbox WHERE id < id(3) FOR UPDATE NOWAIT;
