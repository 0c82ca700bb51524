-- A write waits at least for the disk, whatever the session has set, and a stronger setting stays.

PREPARE it (text, text, uuid, bigint, text, bigint, text, bytea, text, bigint, bool) AS fast_checkpoint;
INSERT INTO keys (key) VALUES ('a');
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it ('s', 'a', id(1), 1, '1s', 1, 'P', 'D', 'keep', 0, true); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it ('s', 'a', id(1), 1, '1s', 1, 'P', 'D', 'keep', 0, true); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (text, text, uuid, bigint, text, smallint, bytea, bytea, bigint, bigint, text, bytea) AS fast_complete;
INSERT INTO keys (key) VALUES ('a');
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it ('s', 'a', id(1), 1, '1s', 201::smallint, '', 'B', span(1), NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it ('s', 'a', id(1), 1, '1s', 201::smallint, '', 'B', span(1), NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (text[], text[], uuid[], uuid[], bytea[], bigint[], bigint[], text[], bytea[], bool[], text[], text[], bytea[], bool[], bool) AS batch_of_claims;
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it ('{s}', '{a}', ids(1), ids(1), '{1a}', '{1}', '{1}', '{NULL}', '{NULL}', '{t}', '{n}', '{NULL}', '{NULL}', '{NULL}', true); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it ('{s}', '{a}', ids(1), ids(1), '{1a}', '{1}', '{1}', '{NULL}', '{NULL}', '{t}', '{n}', '{NULL}', '{NULL}', '{NULL}', true); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (text[], text[], uuid[], bigint[], bigint[], text[], bytea[], text[], bigint[], bool) AS batch_of_checkpoints;
INSERT INTO keys (key) VALUES ('a');
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it ('{s}', '{a}', ids(1), '{1}', '{1}', '{P}', '{D}', '{keep}', '{0}', true); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it ('{s}', '{a}', ids(1), '{1}', '{1}', '{P}', '{D}', '{keep}', '{0}', true); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (text[], text[], uuid[], bigint[], smallint[], bytea[], bytea[], bigint[]) AS batch_of_completions;
INSERT INTO keys (key) VALUES ('a');
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it ('{s}', '{a}', ids(1), '{1}', '{201}', '{H}', '{B}', '{1}'); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it ('{s}', '{a}', ids(1), '{1}', '{201}', '{H}', '{B}', '{1}'); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (text, text, bigint, text, smallint, bytea, bytea) AS cancel;
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it ('s', 'a', span(1), 'n', 409::smallint, '', 'B'); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it ('s', 'a', span(1), 'n', 409::smallint, '', 'B'); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (text[], text[], uuid[], bigint[], smallint, bytea, bytea, bigint, bigint) AS entomb | entomb_parts;
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it (NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it (NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (text, bool) AS erase_parts | erase_decisions | erase_actions;
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it (NULL, NULL); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it (NULL, NULL); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (uuid[]) AS delete_published | outbox_again | outbox_retry | outbox_discard | outbox_delete;
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it (NULL); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it (NULL); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (text[], text[], text[], uuid[], uuid[], bigint[], bytea[], text[], bigint[], bigint[], bigint[], bigint[], bigint[], bool[], bigint[], bigint[], bigint[], text[], bytea[], bytea[], text[], bytea[], smallint[], bytea[], bytea[]) AS import_records;
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it (NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it (NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (text, text, uuid[], text[], text[], text[], bigint[]) AS import_decisions;
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it (NULL, NULL, NULL, NULL, NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it (NULL, NULL, NULL, NULL, NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (text[], text[], bigint[], bigint[]) AS import_events;
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it (NULL, NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it (NULL, NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (uuid[], bigint[], uuid[], text[], text[], text[], bytea[], bytea[], uuid[], int[], text[], bigint[], bigint[], bigint[], bigint[], bigint[]) AS import_messages;
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it (NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it (NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (text[], text[], uuid[], uuid[], text[], text[], text[], text[], bigint[]) AS log_actions;
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it (NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it (NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply

PREPARE it (uuid, bigint, bigint, bool, text[], bigint, text[], text[], bigint[], text[], text[]) AS outbox_claim | citus_outbox_claim;
INSERT INTO outbox (id, due_at) VALUES (id(1), in_hours(-1));
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it (id(9), span(2), 2, false, '{}', 0, '{}', '{}', '{}', '{}', NULL); SHOW synchronous_commit; ROLLBACK; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it (id(9), span(2), 2, false, '{}', 0, '{}', '{}', '{}', '{}', NULL); SHOW synchronous_commit; ROLLBACK;
--> synchronous_commit
--> on
--> remote_apply
