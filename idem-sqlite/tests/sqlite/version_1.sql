-- Written by `kills::buyer` with schema 1: an ended operation, renamed to `done`, and one that was killed
-- after its call. Never edit this file.
BEGIN TRANSACTION;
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
INSERT INTO "idempotency_key" VALUES(1,'1','done','0d348f7c',X'D2D5EC4E53784137BAB1F4860A6DA522',X'5A4F98E8413F49538A9F64EE62F526E5',1,X'01251A48B269FB51E97D980CDED0FC3F836C303A0662988FAEE7C33665A243A6D5',5,3,1798189849130380,1798189939130380,NULL,1798189849130380,1798189849165963,1798276339130380,'completed','charge',0,NULL,201,X'7B2276223A312C2265666665637473223A5B7B226E616D65223A226472616674222C22726573756C74223A6E756C6C7D2C7B226E616D65223A22636861726765222C22726573756C74223A6E756C6C7D5D7D',NULL,X'01',X'646F6E65');
INSERT INTO "idempotency_key" VALUES(2,'1','k','0d348f7c',X'036D464F1F594F818137288A45B0C91F',X'BC9333DFD1B74A51AD34831F545B5160',1,X'01251A48B269FB51E97D980CDED0FC3F836C303A0662988FAEE7C33665A243A6D5',3,2,1798189849208617,1798189939208617,1798211379221098,1798189849208617,NULL,1798276339208617,'in_progress','charge',0,NULL,NULL,X'7B2276223A312C2265666665637473223A5B7B226E616D65223A226472616674222C22726573756C74223A6E756C6C7D2C7B226E616D65223A22636861726765222C226F70656E223A226B65796564227D5D7D',NULL,NULL,NULL);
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
CREATE TABLE idempotency_key_inbox (
    consumer TEXT NOT NULL,
    event TEXT NOT NULL,
    received_at INTEGER NOT NULL,
    expires_at INTEGER NOT NULL,
    PRIMARY KEY (consumer, event)
) STRICT, WITHOUT ROWID;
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
INSERT INTO "idempotency_key_meta" VALUES(1,1,1,-5394461205867213248,8,0,1798189849219910);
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
INSERT INTO "idempotency_key_outbox" VALUES(1,'040d5483-44c5-8789-8f39-d7d8d42b169c',X'D2D5EC4E53784137BAB1F4860A6DA522','charged',NULL,1798189849163853,1798189849163853,NULL,0,NULL,NULL,NULL,NULL,'application/json',X'01',X'2222');
CREATE TABLE idempotency_key_part (
    operation BLOB NOT NULL,
    start INTEGER NOT NULL,
    data BLOB NOT NULL,
    PRIMARY KEY (operation, start)
) STRICT;
CREATE TABLE orders (id INTEGER PRIMARY KEY, item TEXT);
INSERT INTO "orders" VALUES(1,'a book');
INSERT INTO "orders" VALUES(2,'a book');
INSERT INTO "orders" VALUES(3,'a book');
CREATE INDEX idempotency_key_expiry ON idempotency_key (expires_at) WHERE ended_at IS NOT NULL;
CREATE INDEX idempotency_key_lease ON idempotency_key (lease_until) WHERE ended_at IS NULL;
CREATE TRIGGER idempotency_key_deleted AFTER DELETE ON idempotency_key WHEN old.recovery_offset > 0
BEGIN
    DELETE FROM idempotency_key_part WHERE operation = old.operation;
END;
CREATE INDEX idempotency_key_decision_key ON idempotency_key_decision (scope, key);
CREATE INDEX idempotency_key_inbox_expiry ON idempotency_key_inbox (expires_at);
CREATE INDEX idempotency_key_outbox_due ON idempotency_key_outbox (due_at)
    WHERE published_at IS NULL AND dead_at IS NULL;
CREATE INDEX idempotency_key_outbox_order ON idempotency_key_outbox (order_key)
    WHERE published_at IS NULL AND order_key IS NOT NULL;
CREATE INDEX idempotency_key_outbox_dead ON idempotency_key_outbox (dead_at) WHERE dead_at IS NOT NULL;
CREATE INDEX idempotency_key_outbox_expiry ON idempotency_key_outbox (expires_at)
    WHERE published_at IS NOT NULL;
COMMIT;
