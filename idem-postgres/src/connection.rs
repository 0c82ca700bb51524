//! How a statement reaches the server, and what its failure means. Nothing here knows a table.

mod overload;
mod pool;
mod server;
mod statement;
mod transaction;
mod url;

pub(crate) use overload::backpressure::Queue;
pub(crate) use pool::{
    Sessions,
    call::{ATTEMPTS, Call, delete},
    checkout::Session,
    server_limit::refusal,
};
pub(crate) use server::{
    Server,
    primary::Backend,
    role::DENIED,
    standby::{MAY_CONFIRM, NEEDED, Origin},
};
pub use server::{citus::Distribution, hosts::Hosts};
pub(crate) use statement::{
    bind::{Bind, Bound, Texts, column},
    columns::{Columns, bigint, counted, micros, stamp},
    error::{Failure, after_sending, answered, code_of, connecting, in_time},
    kind::{Kind, Turn},
};
pub use transaction::adapter::{DriverError, Transaction};
pub(crate) use transaction::{other_driver::Foreign, sqlx::Tx};

/// Counts the savepoints of a connection.
type Manager = <sqlx::Postgres as sqlx::Database>::TransactionManager;

/// At a higher isolation level, a statement that waited for a row would not see its newest version.
pub(crate) const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";

/// How many connections a transaction tries, besides those that other code has spoiled. Each has a call timeout.
const CONNECTIONS: u32 = 4;
