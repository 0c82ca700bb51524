-- What people have done beside deciding: stops, retries, cancellations and deletions. An action on dead letters has
-- no scope and key. The store also works without this table, so the version of the tables stays 1.
CREATE TABLE IF NOT EXISTS idempotency_key_action (
    id TEXT PRIMARY KEY,
    scope TEXT,
    key TEXT,
    operation BLOB,
    action TEXT NOT NULL,
    subject TEXT NOT NULL,
    decided_by TEXT NOT NULL,
    reason TEXT NOT NULL,
    decided_at INTEGER NOT NULL
) STRICT;
