-- The start of each long recovery point, in parts that are written once. The record's recovery_data has the
-- rest, after a header. There is no foreign key, because its trigger would run for every swept record.
CREATE TABLE {part} (
    scope text COLLATE "C" NOT NULL,
    key text COLLATE "C" NOT NULL,
    operation uuid NOT NULL,
    -- The checkpoint that wrote the part.
    checkpoint bigint NOT NULL,
    -- A first part replaces all parts before it.
    is_first boolean NOT NULL,
    data bytea NOT NULL,
    -- From this time on, the sweep deletes the part once its record is gone.
    expires_at timestamptz NOT NULL,
    PRIMARY KEY (scope, key, operation, checkpoint)
);

CREATE INDEX ON {part} (expires_at);
