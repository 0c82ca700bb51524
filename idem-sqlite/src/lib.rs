//! The embedded idempotency-key store: keys, transactions, outbox and inbox in one SQLite file.
