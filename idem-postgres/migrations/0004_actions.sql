-- What people have done beside deciding: stops, retries, cancellations and deletions. The store also works without
-- this table. An action on dead letters has an empty scope and key, and one without an operation has the nil UUID.
-- A script that drops the other tables may not know this one.
CREATE TABLE IF NOT EXISTS {action} (
    scope text COLLATE "C" NOT NULL,
    key text COLLATE "C" NOT NULL,
    operation uuid NOT NULL,
    id uuid NOT NULL,
    action text COLLATE "C" NOT NULL,
    subject text NOT NULL,
    decided_by text NOT NULL,
    reason text NOT NULL,
    decided_at timestamptz NOT NULL,
    PRIMARY KEY (scope, key, operation, id)
);

-- On Citus, `check` refuses a writable table that Citus does not know, also in older versions.
DO $idem$
BEGIN
    IF to_regclass('pg_catalog.pg_dist_partition') IS NOT NULL THEN
        PERFORM create_distributed_table($name${action}$name$::regclass, column_to_column_name(logicalrelid, partkey),
            colocate_with => $name${table}$name$)
        FROM pg_dist_partition WHERE logicalrelid = $name${table}$name$::regclass AND partmethod = 'h'
          AND $name${action}$name$::regclass NOT IN (SELECT logicalrelid FROM pg_dist_partition);
    END IF;
END
$idem$;
