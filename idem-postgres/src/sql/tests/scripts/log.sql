PREPARE it (text[], text[], uuid[], uuid[], text[], text[], text[], text[], bigint[]) AS log_actions;
EXECUTE it ('{s, s}', '{a, a}', ids(1, 1), ids(1, 2), '{stopped, retried}', '{x, y}', '{A, B}', '{R1, R2}', ARRAY[stamp(-2), NULL]); --
EXECUTE it ('{s}', '{a}', ids(1), ids(1), '{stopped}', '{x}', '{A}', '{again}', ARRAY[stamp(-1)]);
--> added
--> 2
--> 0
SELECT *, hours(decided_at) AS at FROM actions ORDER BY id;
--> action  | subject | decided_by | reason | at
--> stopped | x       | A          | R1     | -2
--> retried | y       | B          | R2     | 0

PREPARE it (bigint, uuid, text, uuid, bigint) AS list_actions;
CALL without_indexes();
INSERT INTO actions (operation, id, decided_by, reason, decided_at) VALUES (id(4), id(4), 'a', 'oldest', '1969-01-01'),
  (id(2), id(2), 'a', 'first', 'epoch'), (id(3), id(3), 'bob', 'second', 'epoch'), (id(1), id(1), 'a', 'newest', now());
EXECUTE it (stamp(1), id(0), NULL, NULL, 3);
--> reason
--> newest
--> second
--> first
EXECUTE it (0, id(3), NULL, NULL, 3);
--> reason
--> first
--> oldest
EXECUTE it (stamp(1), id(0), 'bob', NULL, 3); EXECUTE it (stamp(1), id(0), NULL, id(1), 3);
--> reason
--> second
--> newest

PREPARE it (bigint, uuid, text, uuid, bigint) AS list_decisions;
CALL without_indexes();
INSERT INTO decisions (key, token, operation, decided_by, reason, decided_at) VALUES ('a', 1, id(4), 'a', 'oldest', '1969-01-01'),
  ('a', 1, id(2), 'a', 'first', 'epoch'), ('a', 1, id(3), 'bob', 'second', 'epoch'), ('a', 1, id(1), 'a', 'newest', now());
EXECUTE it (stamp(1), id(0), NULL, NULL, 3);
--> reason
--> newest
--> second
--> first
EXECUTE it (0, id(3), NULL, NULL, 3);
--> reason
--> first
--> oldest
EXECUTE it (stamp(1), id(0), 'bob', NULL, 3); EXECUTE it (stamp(1), id(0), NULL, id(1), 3);
--> reason
--> second
--> newest

PREPARE it (bigint, bigint) AS sweep_actions;
INSERT INTO actions (scope, key, operation, id, decided_at) VALUES ('s', 'a', id(1), id(1), in_hours(-9)), ('u', 'z', id(1), id(1), in_hours(-9)),
  ('t', 'a', id(1), id(1), now()), ('s', 'b', id(1), id(1), now()), ('s', 'a', id(2), id(1), now()), ('s', 'a', id(1), id(2), now());
EXECUTE it (span(5), 1); EXECUTE it (span(5), 10); EXECUTE it (span(5), 10);
--> swept
--> 1
--> 1
--> 0

PREPARE it (text, bool) AS erase_actions;
-- Only the actions on an open operation stay.
INSERT INTO keys (scope, key, ended_at) VALUES ('s', 'a', NULL), ('s', 'b', now()), ('t', 'b', NULL);
INSERT INTO actions (scope, key, operation, id, reason) VALUES ('s', 'a', id(1), id(1), 'open'),
  ('s', 'a', id(2), id(1), 'replaced'), ('s', 'b', id(1), id(1), 'ended'), ('s', 'b', id(1), id(2), 'ended'),
  ('t', 'b', id(1), id(1), 'scope'), ('t', 'c', id(1), id(1), 'scope');
EXECUTE it ('s', false); EXECUTE it ('s', true);
--> erased
--> 3
--> 3
SELECT reason FROM actions ORDER BY reason;
--> reason
--> open
--> scope
--> scope
