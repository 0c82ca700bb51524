//! The statements for Citus, on the cluster of `IDEM_TEST_CITUS_URL`, or else on plain Postgres.
//!
//! `IDEM_TEST_CITUS_BY=key` distributes by key in place of scope. With `IDEM_TEST_CITUS_ON=workers`, the two
//! stores of a suite connect to different workers. The ignored tests need the cluster, and `--test-threads 1`.
//! `tests/verification/run citus` runs them in all these ways.

#![expect(clippy::unwrap_used, clippy::expect_used, reason = "a test's helpers fail like the test itself")]

mod calls;
#[cfg(feature = "tokio-postgres")]
mod driver;
mod functions;
mod guard;
mod layout;
mod rig;
mod shards;
mod suite;
