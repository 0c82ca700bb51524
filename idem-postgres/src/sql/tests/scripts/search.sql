-- What a person on call asks. Each search returns the newest records first, and a limited number of them.

PREPARE it (text[], uuid[], text[]) AS search_any | citus_search_any;
INSERT INTO keys (scope, key, name, operation, created_at) VALUES
  ('s', 'a', 'N', id(1), in_hours(-3)), ('s', 'b', '', id(2), in_hours(-1)), ('s', 'K', '', id(1), in_hours(-2)),
  ('t', 'a', '', id(1), now()), ('s', 'c', '', id(1), now());
EXECUTE it ('{N}', ids(2), '{K}');
--> scope | key
--> s     | b
--> s     | K
--> s     | a
INSERT INTO keys (key, name) SELECT n, 'many' FROM generate_series(1, 101) n;
BEGIN; CREATE TEMP TABLE found AS EXECUTE it ('{many}', '{}', '{}'); SELECT count(*) FROM found;
--> count
--> 100

PREPARE it (text, bytea, bigint) AS search_same_request;
-- Neither the table nor the primary key has these rows in the order of their times.
INSERT INTO keys (scope, key, fingerprint, created_at) VALUES
  ('s', 'before', '1a', to_timestamp(-86400)), ('s', 'after', '1a', to_timestamp(86400)), ('s', 'same', '1a', to_timestamp(0)),
  ('s', 'later', '1a', to_timestamp(86401)), ('s', 'another', '1b', to_timestamp(0)), ('t', 'scope', '1a', to_timestamp(0));
EXECUTE it ('s', '1a', 0);
--> key
--> after
--> same
--> before
INSERT INTO keys (key, created_at) SELECT n, to_timestamp(0) FROM generate_series(1, 101) n;
BEGIN; CREATE TEMP TABLE found AS EXECUTE it ('s', '1a', 0); SELECT count(*) FROM found;
--> count
--> 100

PREPARE it (text) AS search_content | search_content_parts | citus_search_content | citus_search_content_parts;
INSERT INTO keys (key, recovery_data, response_body, created_at) VALUES
  ('result', 'a text', NULL, in_hours(-2)), ('response', NULL, 'a text', in_hours(-1)), ('neither', 'a', 'a', now());
EXECUTE it ('text');
--> key
--> response
--> result
-- Only the newest records are read.
CALL without_indexes();
INSERT INTO keys (key, created_at) SELECT 'between ' || n, now() FROM generate_series(1, 199) n;
INSERT INTO keys (key, response_body, created_at) VALUES ('newest', 'a text', in_hours(1));
EXECUTE it ('text');
--> key
--> newest
DELETE FROM keys;
INSERT INTO keys (key, response_body) SELECT n, 'many' FROM generate_series(1, 101) n;
BEGIN; CREATE TEMP TABLE found AS EXECUTE it ('many'); SELECT count(*) FROM found;
--> count
--> 100

PREPARE it (text) AS search_content_parts | citus_search_content_parts;
-- Only the parts of the record's own operation count, and only while its point is long.
INSERT INTO keys (scope, key, operation, recovery_data) VALUES ('s', 'a', id(1), '\000'), ('t', 'a', id(1), '\000'),
  ('s', 'b', id(1), '\000'), ('s', 'new operation', id(2), '\000'), ('s', 'short', id(1), '{');
INSERT INTO parts (key, data) VALUES ('a', 'a text'), ('b', 'a'), ('new operation', 'a text'), ('short', 'a text');
EXECUTE it ('text');
--> scope | key
--> s     | a

PREPARE it (text, text, text) AS search_effect | search_effect_parts | citus_search_effect | citus_search_effect_parts;
INSERT INTO keys (key, recovery_data, created_at) VALUES ('one', 'one result', in_hours(-2)),
  ('two', 'two result', in_hours(-1)), ('another route', 'result', now()), ('no result', 'one two', now());
EXECUTE it ('result', 'one', 'two');
--> key
--> two
--> one
-- Only the newest records are read.
CALL without_indexes();
INSERT INTO keys (key, created_at) SELECT 'between ' || n, now() FROM generate_series(1, 199) n;
INSERT INTO keys (key, recovery_data, created_at) VALUES ('newest', 'one result', in_hours(1));
EXECUTE it ('result', 'one', 'two');
--> key
--> newest
DELETE FROM keys;
INSERT INTO keys (key, recovery_data) SELECT n, 'one many' FROM generate_series(1, 6) n;
BEGIN; CREATE TEMP TABLE found AS EXECUTE it ('many', 'one', 'two'); SELECT count(*) FROM found;
--> count
--> 5

PREPARE it (text, text, text) AS search_effect_parts | citus_search_effect_parts;
-- Each of the three texts in turn is only in a part. The other two are in every record, or in none.
INSERT INTO keys (scope, key, operation, recovery_data) VALUES ('s', 'a', id(1), '\000all'), ('t', 'a', id(1), '\000all'),
  ('s', 'b', id(1), '\000all'), ('s', 'new operation', id(2), '\000all'), ('s', 'short', id(1), '{all');
INSERT INTO parts (key, data) VALUES ('a', 'a text'), ('b', 'a'), ('new operation', 'a text'), ('short', 'a text');
EXECUTE it ('text', 'all', 'all'); EXECUTE it ('all', 'text', 'none'); EXECUTE it ('all', 'none', 'text');
--> scope | key
--> s     | a
--> s     | a
--> s     | a

PREPARE it AS latest_decisions;
INSERT INTO decisions (key, token, decided_at) SELECT 'old', n, in_hours(-1) FROM generate_series(1, 100) n;
INSERT INTO decisions (key, token, decided_at) VALUES ('new', 1, now());
BEGIN; CREATE TEMP TABLE found AS EXECUTE it; SELECT count(*), (array_agg(key))[1] AS first FROM found;
--> count | first
--> 100   | new
