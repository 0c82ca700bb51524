-- For counting the messages that wait, without reading the delayed jobs. The store also works without it, so the
-- version of the tables stays 1.
CREATE INDEX IF NOT EXISTS idempotency_key_outbox_created ON idempotency_key_outbox (created_at)
    WHERE published_at IS NULL AND dead_at IS NULL;
