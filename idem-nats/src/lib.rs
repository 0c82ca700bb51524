//! A publisher for idem's outbox: NATS JetStream.
