-- Statements in transactions that the application has begun.

PREPARE it AS before_commit | identity;
-- The commit waits at least for the disk, and a stronger setting stays.
BEGIN; SET LOCAL synchronous_commit = off; EXECUTE it; SHOW synchronous_commit; END; --
BEGIN; SET LOCAL synchronous_commit = remote_apply; EXECUTE it; SHOW synchronous_commit; END;
--> synchronous_commit
--> on
--> remote_apply
