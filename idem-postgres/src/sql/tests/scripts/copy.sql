-- Reading whole tables, and adding rows as they are.

PREPARE it (text, text, bigint, bigint) AS export_records;
-- A page ends at its limit of rows, or with the row that reaches its limit of bytes.
CALL without_indexes();
INSERT INTO keys (scope, key, recovery_data, request_data, response_body) VALUES
  ('t', 'b', NULL, NULL, NULL), ('t', 'a', NULL, NULL, NULL), ('s', 'c', 'D', 'Q', 'B'), ('s', 'b', NULL, NULL, NULL), ('s', 'a', NULL, NULL, NULL);
EXECUTE it ('s', 'a', 3, 100); EXECUTE it ('s', 'a', 100, 3);
--> scope | key
--> s     | b
--> s     | c
--> t     | a
--> s     | b
--> s     | c
-- A sealed response is all in its headers.
UPDATE keys SET response_headers = 'HHH' WHERE key = 'b';
EXECUTE it ('s', 'a', 100, 3);
--> scope | key
--> s     | b

PREPARE it (text, text, bigint) AS export_decided;
CALL without_indexes();
INSERT INTO decisions (scope, key, token, decided_at) VALUES
  ('u', 'a', 1, now()), ('t', 'b', 1, now()), ('t', 'a', 1, now()), ('s', 'b', 1, now()), ('s', 'b', 2, now()), ('s', 'a', 1, now());
EXECUTE it ('s', 'a', 3);
--> scope | key
--> s     | b
--> t     | a
--> t     | b

PREPARE it (text, text, bigint) AS export_events;
CALL without_indexes();
INSERT INTO inbox (consumer, event) VALUES ('d', 'b'), ('d', 'a'), ('c', 'b'), ('c', 'a');
EXECUTE it ('c', 'a', 2);
--> consumer | event
--> c        | b
--> d        | a

PREPARE it (text, bigint, uuid, bigint, bigint) AS export_queues;
CALL without_indexes();
INSERT INTO outbox (id, order_key, seq, payload, published_at, expires_at) VALUES (id(1), 'l', 2, '', NULL, NULL), (id(2), 'l', 1, '', NULL, NULL),
  (id(3), 'k', 3, 'PPP', NULL, NULL), (id(4), 'k', 2, '', now(), now()), (id(6), 'k', 1, '', NULL, NULL), (id(5), 'k', 1, '', NULL, NULL);
EXECUTE it ('k', 1, id(5), 3, 100); EXECUTE it ('k', 1, id(5), 100, 3);
--> order_key | seq
--> k         | 1
--> k         | 3
--> l         | 1
--> k         | 1
--> k         | 3

PREPARE it (uuid, bigint, bigint) AS export_messages;
CALL without_indexes();
INSERT INTO outbox (id, seq, payload) VALUES (id(5), 5, ''), (id(4), 4, ''), (id(3), 3, 'PPP'), (id(2), 2, ''), (id(1), 1, '');
EXECUTE it (id(2), 3, 100); EXECUTE it (id(2), 100, 3);
--> seq
--> 2
--> 3
--> 4
--> 2
--> 3

PREPARE it (text[], text[], text[], uuid[], uuid[], bigint[], bytea[], text[], bigint[], bigint[], bigint[], bigint[], bigint[], bool[], bigint[], bigint[], bigint[], text[], bytea[], bytea[], text[], bytea[], smallint[], bytea[], bytea[]) AS import_records;
-- A key that has a record keeps it, and gets no part. A part that is there already stays.
INSERT INTO keys (key, operation) VALUES ('held', id(4));
INSERT INTO parts (key, operation, checkpoint, data) VALUES ('c', id(3), 7, 'left over');
EXECUTE it (times(4, text 's'), '{a, b, c, held}', times(4, text 'N'), ids(1, 2, 3, 4), times(4, id(9)), times(4, 5), times(4, bytea '1a'),
  '{in_progress, in_progress, completed, failed}', times(4, 6), times(4, 7), times(4, stamp(-2)), times(4, stamp(1)),
  ARRAY[stamp(3), NULL, NULL, NULL], '{f, f, t, t}', times(4, stamp(-3)), ARRAY[NULL, NULL, stamp(-1), stamp(-1)], times(4, stamp(9)),
  times(4, text 'P'), times(4, bytea 'head'), '{whole, NULL, whole, whole}', NULL, NULL, NULL, NULL, NULL);
--> added
--> 3
SELECT *, hours(repeat_until) AS repeat, hours(ended_at) AS ended FROM keys ORDER BY key;
--> key  | version | repeat    | ended | is_late
--> a    | 6       | 3         | null  | t
--> b    | 6       | -infinity | null  | t
--> c    | 6       | infinity  | -1    | f
--> held | 1       | infinity  | null  | f
SELECT *, hours(expires_at) AS expires FROM parts ORDER BY key;
--> key | checkpoint | is_first | data      | expires
--> a   | 7          | t        | whole     | 9
--> c   | 7          | t        | left over | 10

PREPARE it (text, text, uuid[], text[], text[], text[], bigint[]) AS import_decisions;
EXECUTE it ('s', 'a', ids(1, 1), '{resumed, completed}', '{A, B}', '{R1, R2}', times(2, stamp(-1))); --
EXECUTE it ('s', 'a', ids(1, 1), '{resumed, completed}', '{A, B}', '{again, again}', times(2, stamp(-1))); --
SELECT *, hours(decided_at) AS at FROM decisions ORDER BY token;
--> token | decision  | decided_by | reason | at
--> -1    | resumed   | A          | R1     | -1
--> 0     | completed | B          | R2     | -1

PREPARE it (text[], text[], bigint[], bigint[]) AS import_events;
INSERT INTO inbox (event) VALUES ('held');
EXECUTE it ('{c, c}', '{new, held}', times(2, stamp(-2)), times(2, stamp(5))); --
SELECT event, hours(received_at) AS received, hours(expires_at) AS expires FROM inbox ORDER BY event;
--> event | received | expires
--> held  | -1       | 10
--> new   | -2       | 5

PREPARE it (uuid[], bigint[], uuid[], text[], text[], text[], bytea[], bytea[], uuid[], int[], text[], bigint[], bigint[], bigint[], bigint[], bigint[]) AS import_messages;
INSERT INTO outbox (id) VALUES (id(1));
EXECUTE it (ids(1, 2), '{7, 8}', NULL, '{T, T}', NULL, '{C, C}', '{H, H}', '{P, P}', NULL, '{0, 0}', NULL,
  times(2, stamp(-2)), times(2, stamp(3)), NULL, NULL, NULL); --
SELECT seq, topic, hours(due_at) AS due FROM outbox ORDER BY id;
--> seq | topic | due
--> 1   | t     | -1
--> 8   | T     | 3
