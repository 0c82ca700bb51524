//! Test servers and a fault proxy for the tests of this workspace. Never published.
//!
//! * [`postgres()`]: the Postgres that all tests of a process share. It is the server in `IDEM_TEST_POSTGRES_URL`, or else a new
//!   one from the programs on this machine, with a temporary data folder. If neither exists, the test **fails** and names the
//!   command that installs Postgres. No test is ever skipped.
//! * [`Postgres::builder`]: a separate server, which a test can configure, stop, kill and start again.
//! * [`Postgres::database`]: a fresh database for each test. [`elapse`] lets time pass for its records. [`patient`] has the
//!   settings of a store on it.
//! * [`Pooler`]: a `PgBouncer` in front of such a database.
//! * [`redis()`] and [`Redis`]: the same for Redis or Valkey.
//! * [`Sentinel`] and [`Cluster`]: several Redis servers, for tests that lose one.
//! * [`FakeRedis`]: a Redis that gives wrong answers by a seeded plan.
//! * [`nats()`] and [`Nats`]: the same for a NATS server with `JetStream`.
//! * [`Proxy`]: a TCP proxy that reads Postgres messages. A test can lose exactly the answer to one statement, or let a statement
//!   arrive long after its sender has gone.
//!
//! ```no_run
//! use idem_test_support::{Fault, Proxy, contains, postgres};
//!
//! # async fn test() -> Result<(), sqlx::Error> {
//! let database = postgres().database().await;
//! let proxy = Proxy::to(postgres().addr()).await;
//! let pool = proxy.pool(&database, 2).await;
//!
//! let lost = proxy.next(contains("INSERT INTO"), Fault::LoseReply);
//! sqlx::query("INSERT INTO charge VALUES (1)").execute(&pool).await.unwrap_err();
//! lost.struck().await; // the row is committed, and its answer is lost
//! # Ok(())
//! # }
//! ```
//!
//! | environment | means |
//! |---|---|
//! | `IDEM_TEST_POSTGRES_URL` | use this server; its user must be allowed to create databases |
//! | `IDEM_TEST_POSTGRES_TEMPLATE` | set by `with-postgres`: the result of `initdb`, which further servers copy |
//! | `IDEM_PG_BIN` | the folder of the server programs (`postgres`, `initdb`) |
//! | `IDEM_PG_FSYNC` | `on` for a shared server that `PostgresStore::check` accepts |
//! | `IDEM_ROUNDS` | `all` runs every round that [`rounds`] counts; the default is `few` |
//! | `IDEM_TEST_PGBOUNCER_PROGRAM` | use only this `pgbouncer` |
//! | `IDEM_TEST_REDIS_URL` | use this Redis, without TLS |
//! | `IDEM_TEST_REDIS_PROGRAM` | use only this `redis-server` or `valkey-server` |
//! | `IDEM_TEST_NATS_URL` | use this NATS server; it must have `JetStream` |
//! | `IDEM_TEST_NATS_PROGRAM` | use only this `nats-server` |
//!
//! A URL is enough for tests that share a server, such as `./test.sh -p idem-postgres suite`. A test that stops
//! a server starts its own one, and needs the programs. Without them, `./test.sh` runs the tests in Docker.

mod background;
mod connection;
mod daemon;
mod database;
mod elapse;
mod frames;
mod nats;
mod plan;
mod pooler;
mod postgres;
mod process;
mod proxy;
mod redis;
mod server;
mod session;
mod watchdog;

pub use database::Database;
pub use elapse::{elapse, elapse_all};
pub use idem_test_helpers::{
    Hook, Hooked, Running, emit, folder_in_memory, name_of, panics, postgres_twist, race_rounds, rounds,
};
pub use nats::{Nats, nats};
pub use plan::{Fault, Planned, contains};
pub use pooler::Pooler;
pub use postgres::{Builder, Postgres, patient, postgres};
pub use proxy::Proxy;
pub use redis::{Redis, cluster::Cluster, fake::FakeRedis, redis, replies::BadReply, sentinel::Sentinel};
pub use server::Server;
