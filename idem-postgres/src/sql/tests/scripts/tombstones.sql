-- Asking for a key, cancelling it, and erasing.

PREPARE it (text, text) AS key_status;
INSERT INTO keys (scope, key) VALUES ('s', 'a'), ('s', 'b'), ('t', 'a');
EXECUTE it ('s', 'a');
--> scope | key
--> s     | a

PREPARE it (text, text, bigint, text, smallint, bytea, bytea) AS cancel | citus_cancel;
EXECUTE it ('s', 'a', span(5), 'N', 410, 'H', 'B'); EXECUTE it ('s', 'a', span(9), 'other', 200, '', '');
--> token
--> 1
SELECT *, hours(ended_at) AS ended, hours(expires_at) AS expires, created_at = 'epoch' AS is_old FROM keys;
--> status    | fingerprint                       | name | response_code | response_body | ended | expires | is_old
--> completed | idem tombstone, without a request | N    | 410           | B             | 0     | 5       | t

PREPARE it (text[], text[], uuid[], bigint[], smallint, bytea, bytea, bigint, bigint) AS entomb | entomb_parts;
-- Only a record that has not changed is replaced. It keeps its end and its expiry.
INSERT INTO keys (key, status, ended_at, recovery_point, recovery_data, request_route, request_data)
  VALUES ('a', 'failed', in_hours(-1), 'P', 'D', 'R', 'Q');
INSERT INTO keys (scope, key, operation, version) VALUES
  ('t', 'a', id(1), 1), ('s', 'unnamed', id(1), 1), ('s', 'new operation', id(2), 1), ('s', 'new version', id(1), 2);
EXECUTE it (times(3, text 's'), '{a, new operation, new version}', times(3, id(1)), times(3, 1), 409, 'H', 'B', NULL, NULL);
--> replaced
--> 1
SELECT *, hours(ended_at) AS ended, hours(expires_at) AS expires, created_at = 'epoch' AS is_old,
  num_nonnulls(recovery_point, recovery_data, request_route, request_data) AS content FROM keys WHERE status = 'completed';
--> key | token | version | fingerprint                       | response_code | response_headers | response_body | content | ended | expires | is_old
--> a   | 2     | 2       | idem tombstone, without a request | 409           | H                | B             | 0       | -1    | 10      | t
-- A cancel gives it another end and expiry, and a drop may give it an earlier expiry.
EXECUTE it ('{s}', '{a}', ids(1), '{2}', 410, 'H', 'B', stamp(0), stamp(5)); --
SELECT hours(ended_at) AS ended, hours(expires_at) AS expires FROM keys WHERE status = 'completed'; --
EXECUTE it ('{s}', '{a}', ids(1), '{3}', 410, 'H', 'B', stamp(0), stamp(20)); --
SELECT hours(ended_at) AS ended, hours(expires_at) AS expires FROM keys WHERE status = 'completed';
--> ended | expires
--> 0     | 5
--> 0     | 20

PREPARE it (text[], text[], uuid[], bigint[], smallint, bytea, bytea, bigint, bigint) AS entomb_parts;
INSERT INTO keys (key) VALUES ('a');
INSERT INTO parts (scope, key, operation, data) VALUES
  ('s', 'a', id(1), 'own'), ('t', 'a', id(1), 'scope'), ('s', 'b', id(1), 'key'), ('s', 'a', id(2), 'operation');
EXECUTE it ('{s}', '{a}', ids(1), '{1}', 409, 'H', 'B', NULL, NULL); SELECT data FROM parts ORDER BY data;
--> data
--> key
--> operation
--> scope

PREPARE it (text, text, bigint) AS of_scope;
CALL without_indexes();
INSERT INTO keys (scope, key, ended_at, fingerprint) VALUES ('s', 'd', NULL, ''), ('s', 'c', now(), 'idem tombstone, without a request'),
  ('s', 'b', NULL, ''), ('s', 'a', NULL, ''), ('r', 'b', NULL, '');
EXECUTE it ('s', 'a', 2);
--> scope | key | is_open | is_tombstone
--> s     | b   | t       | f
--> s     | c   | f       | t

PREPARE it (bigint, bigint) AS old_answers;
CALL without_indexes();
INSERT INTO keys (key, created_at, ended_at) VALUES ('third', in_hours(-6), in_hours(-6)), ('second', in_hours(-7), in_hours(-6)),
  ('first', in_hours(-8), in_hours(-6)), ('ended late', in_hours(-9), in_hours(-1)), ('open', in_hours(-9), NULL),
  ('tombstone', 'epoch', in_hours(-9));
EXECUTE it (span(5), 2);
--> key
--> first
--> second

PREPARE it (bigint, bigint) AS sweep_decisions;
INSERT INTO decisions (scope, key, operation, token, decided_at) VALUES ('s', 'a', id(1), 1, in_hours(-9)), ('u', 'z', id(1), 1, in_hours(-9)),
  ('t', 'a', id(1), 1, now()), ('s', 'b', id(1), 1, now()), ('s', 'a', id(2), 1, now()), ('s', 'a', id(1), 2, now());
EXECUTE it (span(5), 1); EXECUTE it (span(5), 10); EXECUTE it (span(5), 10);
--> swept
--> 1
--> 1
--> 0

PREPARE it (text, bool) AS erase_parts;
-- Only the parts of a record that still has its point stay.
INSERT INTO keys (scope, key, recovery_point) VALUES ('s', 'a', 'P'), ('s', 'b', NULL), ('t', 'b', 'P');
INSERT INTO parts (scope, key, operation, data) VALUES ('s', 'a', id(1), 'in use'), ('s', 'a', id(2), 'replaced'),
  ('s', 'b', id(1), 'erased'), ('t', 'b', id(1), 'scope'), ('t', 'c', id(1), 'scope');
EXECUTE it ('s', false); EXECUTE it ('s', true);
--> erased
--> 2
--> 2
SELECT data FROM parts ORDER BY data;
--> data
--> in use
--> scope
--> scope

PREPARE it (text, bool) AS erase_decisions;
-- Only the decisions about an open operation stay.
INSERT INTO keys (scope, key, ended_at) VALUES ('s', 'a', NULL), ('s', 'b', now()), ('t', 'b', NULL);
INSERT INTO decisions (scope, key, operation, token, decided_at, reason) VALUES ('s', 'a', id(1), 1, now(), 'open'),
  ('s', 'a', id(2), 1, now(), 'replaced'), ('s', 'b', id(1), 1, now(), 'ended'), ('s', 'b', id(1), 2, now(), 'ended'),
  ('t', 'b', id(1), 1, now(), 'scope'), ('t', 'c', id(1), 1, now(), 'scope');
EXECUTE it ('s', false); EXECUTE it ('s', true);
--> erased
--> 3
--> 3
SELECT reason FROM decisions ORDER BY reason;
--> reason
--> open
--> scope
--> scope

PREPARE it (uuid, bigint) AS emitted_messages;
CALL without_indexes();
INSERT INTO outbox (id, operation, published_at, expires_at) VALUES
  (id(4), NULL, NULL, NULL), (id(3), NULL, NULL, NULL), (id(2), NULL, now(), now()), (id(1), NULL, NULL, NULL);
EXECUTE it (id(2), 2);
--> is_published
--> t
--> f

PREPARE it (uuid[]) AS delete_published;
INSERT INTO outbox (id, published_at, expires_at) VALUES (id(1), now(), now()), (id(2), NULL, NULL), (id(4), now(), now());
EXECUTE it (ids(1, 2));
--> erased
--> 1
SELECT n(id) FROM outbox ORDER BY id;
--> n
--> 2
--> 4
