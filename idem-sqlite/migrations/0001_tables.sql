-- Times are microseconds since 1970.

-- One row. `user_version` is left to the application.
CREATE TABLE idempotency_key_meta (
    id INTEGER PRIMARY KEY CHECK (id = 1),
    version INTEGER NOT NULL,
    -- Code that knows this version of the schema may use the tables.
    oldest_code INTEGER NOT NULL,
    -- Together they show a running process that another database, or an older copy, has replaced this one.
    identity INTEGER NOT NULL,
    commits INTEGER NOT NULL,
    -- The jumps of the clock for which the stored times were corrected.
    jumps INTEGER NOT NULL,
    written_at INTEGER NOT NULL
) STRICT;
INSERT INTO idempotency_key_meta VALUES (1, 1, 1, random(), 0, 0, unixepoch() * 1000000);

CREATE TABLE idempotency_key (
    id INTEGER PRIMARY KEY,
    scope TEXT NOT NULL,
    key TEXT NOT NULL,
    -- The 8 hex digits by which logs name the record.
    name TEXT NOT NULL,
    operation BLOB NOT NULL,
    attempt BLOB NOT NULL,
    token INTEGER NOT NULL,
    fingerprint BLOB NOT NULL,
    version INTEGER NOT NULL,
    checkpoint INTEGER NOT NULL,
    claimed_at INTEGER NOT NULL,
    lease_until INTEGER NOT NULL,
    -- NULL is always, and -1 is never.
    repeat_until INTEGER,
    created_at INTEGER NOT NULL,
    ended_at INTEGER,
    expires_at INTEGER NOT NULL,
    status TEXT NOT NULL,
    recovery_point TEXT,
    -- So many bytes precede recovery_data, in idempotency_key_part.
    recovery_offset INTEGER NOT NULL,
    request_route TEXT,
    response_code INTEGER,
    recovery_data BLOB,
    request_data BLOB,
    response_headers BLOB,
    response_body BLOB,
    UNIQUE (scope, key)
) STRICT;
CREATE INDEX idempotency_key_expiry ON idempotency_key (expires_at) WHERE ended_at IS NOT NULL;
CREATE INDEX idempotency_key_lease ON idempotency_key (lease_until) WHERE ended_at IS NULL;

-- The start of a long recovery point, which later checkpoints do not write again.
CREATE TABLE idempotency_key_part (
    operation BLOB NOT NULL,
    start INTEGER NOT NULL,
    data BLOB NOT NULL,
    PRIMARY KEY (operation, start)
) STRICT;
CREATE TRIGGER idempotency_key_deleted AFTER DELETE ON idempotency_key WHEN old.recovery_offset > 0
BEGIN
    DELETE FROM idempotency_key_part WHERE operation = old.operation;
END;

-- Who settled an operation, and why. An entry outlives its record.
CREATE TABLE idempotency_key_decision (
    id INTEGER PRIMARY KEY,
    scope TEXT NOT NULL,
    key TEXT NOT NULL,
    operation BLOB NOT NULL,
    decision TEXT NOT NULL,
    decided_by TEXT NOT NULL,
    reason TEXT NOT NULL,
    decided_at INTEGER NOT NULL
) STRICT;
CREATE INDEX idempotency_key_decision_key ON idempotency_key_decision (scope, key);

CREATE TABLE idempotency_key_inbox (
    consumer TEXT NOT NULL,
    event TEXT NOT NULL,
    received_at INTEGER NOT NULL,
    expires_at INTEGER NOT NULL,
    PRIMARY KEY (consumer, event)
) STRICT, WITHOUT ROWID;
CREATE INDEX idempotency_key_inbox_expiry ON idempotency_key_inbox (expires_at);

CREATE TABLE idempotency_key_outbox (
    -- The order of commits, since there is one writer at a time.
    seq INTEGER PRIMARY KEY,
    id TEXT NOT NULL UNIQUE,
    operation BLOB,
    topic TEXT NOT NULL,
    order_key TEXT,
    created_at INTEGER NOT NULL,
    -- When it may be claimed: at once, when a lease is over, or when the next try is due.
    due_at INTEGER NOT NULL,
    -- The claim that holds the message. It stays when the relay dies.
    token TEXT,
    tries INTEGER NOT NULL DEFAULT 0,
    published_at INTEGER,
    expires_at INTEGER,
    dead_at INTEGER,
    error TEXT,
    content_type TEXT NOT NULL,
    headers BLOB NOT NULL,
    payload BLOB NOT NULL
) STRICT;
CREATE INDEX idempotency_key_outbox_due ON idempotency_key_outbox (due_at)
    WHERE published_at IS NULL AND dead_at IS NULL;
CREATE INDEX idempotency_key_outbox_order ON idempotency_key_outbox (order_key)
    WHERE published_at IS NULL AND order_key IS NOT NULL;
CREATE INDEX idempotency_key_outbox_dead ON idempotency_key_outbox (dead_at) WHERE dead_at IS NOT NULL;
CREATE INDEX idempotency_key_outbox_expiry ON idempotency_key_outbox (expires_at)
    WHERE published_at IS NOT NULL;
