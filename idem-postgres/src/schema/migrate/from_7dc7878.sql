-- Converts the tables of idem 7dc7878 to version 1. Stop the processes of 7dc7878 first.
-- The tables are altered and not copied, so they keep their owner, their rights and the indexes that others have added.
LOCK TABLE {log}, {table}, {outbox};

ALTER TABLE {table} RENAME locked_at TO claimed_at;
ALTER TABLE {table} RENAME rerun_until TO repeat_until;
ALTER TABLE {outbox} RENAME parked_at TO dead_at;
-- New messages are numbered by the clock, so they come after all of these.
ALTER TABLE {outbox} ALTER seq DROP IDENTITY;

DO $convert$
DECLARE
    keys regclass := (SELECT typrelid FROM pg_type WHERE oid = pg_typeof(NULL::{table}));
    outbox regclass := (SELECT typrelid FROM pg_type WHERE oid = pg_typeof(NULL::{outbox}));
    r record;
    first_open text;
BEGIN
    -- Postgres has named these. They are added again below, so that they get the same names as in new tables.
    FOR r IN SELECT conname FROM pg_constraint
        WHERE conrelid = keys AND (contype = 'p' OR contype = 'c' AND cardinality(conkey) > 1
            AND conname::text ~ ('^' || (SELECT relname FROM pg_class WHERE oid = keys) || '_check\d?$'))
    LOOP
        EXECUTE format('ALTER TABLE %s DROP CONSTRAINT %I', keys, r.conname);
    END LOOP;
    FOR r IN SELECT indexrelid::regclass AS id FROM pg_index, pg_get_indexdef(indexrelid) AS definition
        WHERE indrelid = keys AND definition LIKE '% btree (expires_at)'
            OR indrelid = outbox AND definition ~ ' btree \((due_at, seq|order_key, seq|dead_at)\) WHERE '
    LOOP
        EXECUTE format('DROP INDEX %s', r.id);
    END LOOP;

    ALTER TABLE {table} SET (fillfactor = 35), ADD is_late boolean NOT NULL DEFAULT false, ADD name text;
    -- Unlike an UPDATE, this leaves no dead rows behind.
    ALTER TABLE {table}
        ALTER name TYPE text COLLATE "C" USING left(encode(sha256(
            int8send(octet_length(scope)) || convert_to(scope, 'UTF8') ||
            int8send(octet_length(key)) || convert_to(key, 'UTF8')), 'hex'), 8),
        ALTER name SET NOT NULL,
        ADD PRIMARY KEY (scope, key) INCLUDE (name, operation);

    -- A recovery point had the name of the last effect. The worker chooses its look-up by the name of the first open one.
    FOR r IN SELECT scope, key, recovery_data FROM {table} WHERE status = 'in_progress' AND repeat_until <> 'infinity'
    LOOP
        BEGIN
            -- A result may contain NUL, which jsonb refuses.
            first_open := jsonb_path_query_first(replace(convert_from(r.recovery_data, 'UTF8'), '\u0000', '\u0001')::jsonb,
                '$.effects[*] ? (exists(@.open)).name') #>> '{}';
        EXCEPTION WHEN data_exception THEN
            -- Code that calls the store directly has a format of its own.
            first_open := NULL;
        END;
        UPDATE {table} SET recovery_point = first_open WHERE scope = r.scope AND key = r.key AND recovery_point <> first_open;
    END LOOP;
END
$convert$;

ALTER TABLE {table}
    ADD CHECK (status = 'in_progress' OR NOT is_late),
    ADD CHECK ((status = 'in_progress') = (ended_at IS NULL)),
    ADD CHECK ((recovery_point IS NULL) = (recovery_data IS NULL)),
    ADD CHECK (recovery_point IS NULL OR checkpoint >= 1),
    ADD CHECK (octet_length(recovery_point) BETWEEN 1 AND 255 AND octet_length(recovery_data) <= 1048576),
    ADD CHECK ((request_route IS NULL) = (request_data IS NULL)),
    ADD CHECK (octet_length(request_route) BETWEEN 1 AND 255 AND octet_length(request_data) <= 262144),
    ADD CHECK (status <> 'completed' OR request_route IS NULL),
    ADD CHECK (isfinite(claimed_at) AND isfinite(lease_until) AND isfinite(created_at) AND isfinite(expires_at)),
    ADD CHECK (num_nulls(response_code, response_headers, response_body) = CASE status WHEN 'completed' THEN 0 ELSE 3 END),
    ADD CHECK (status <> 'failed' OR repeat_until = 'infinity');

CREATE INDEX ON {outbox} (due_at, seq, id) WHERE published_at IS NULL AND dead_at IS NULL;
CREATE INDEX ON {outbox} (order_key, seq, id) WHERE published_at IS NULL AND order_key IS NOT NULL;
CREATE INDEX ON {outbox} (dead_at) WHERE dead_at IS NOT NULL;
CREATE INDEX ON {table} (expires_at);
CREATE INDEX ON {table} (created_at);
CREATE INDEX ON {table} (created_at) WHERE is_late;

CREATE TABLE {late} (
    id int PRIMARY KEY CHECK (id = 1),
    looked_until timestamptz NOT NULL,
    written_by xid8 NOT NULL,
    written_at timestamptz NOT NULL
);
INSERT INTO {late} VALUES (1, '-infinity', pg_current_xact_id(), now());

CREATE TABLE {decision} (
    scope text COLLATE "C" NOT NULL,
    key text COLLATE "C" NOT NULL,
    operation uuid NOT NULL,
    token bigint NOT NULL,
    decision text COLLATE "C" NOT NULL CHECK (decision IN ('completed', 'not_done', 'resumed')),
    decided_by text NOT NULL CHECK (octet_length(decided_by) BETWEEN 1 AND 255),
    reason text NOT NULL CHECK (octet_length(reason) BETWEEN 1 AND 1024),
    decided_at timestamptz NOT NULL,
    PRIMARY KEY (scope, key, operation, token)
);

DELETE FROM {log};
ALTER TABLE {log} ADD oldest_code int NOT NULL;
