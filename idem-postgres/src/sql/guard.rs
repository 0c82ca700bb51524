//! The guard that lets only the store commit a handler's transaction.
//!
//! Postgres runs the query of a held cursor at the commit, and this one cannot succeed, so the commit rolls back.
//! The store closes the cursor before its last write. That in turn fails if other code has ended the transaction.
//! The cursor never outlives its transaction, so it works behind a pooler. On Citus it fails before any worker
//! is asked to prepare or commit.

/// The process id keeps the planner from computing the cast.
pub(crate) const DECLARE_GUARD: &str = "DECLARE idem_guard CURSOR WITH HOLD FOR
  SELECT ('only idem may commit this transaction, in session ' || pg_backend_pid())::int";

pub(crate) const CLOSE_GUARD: &str = "CLOSE idem_guard";

/// The SQLSTATE of [`CLOSE_GUARD`] in another transaction.
pub(crate) const NO_GUARD: &str = "34000";
