//! How a statement reaches the server, and what its failure means. Nothing here knows a table.

mod bind;
mod call;
mod citus;
mod columns;
mod driver;
mod error;
mod foreign;
mod gate;
mod guest;
mod hosts;
mod kind;
mod limit;
mod opening;
mod role;
mod server;
mod sessions;
mod standby;
mod transaction;
mod url;

pub(crate) use bind::{Bind, Bound, Texts, column};
pub(crate) use call::{ATTEMPTS, Call, delete};
pub use citus::Distribution;
pub(crate) use columns::{Columns, bigint, counted, micros, stamp};
pub use driver::{DriverError, Transaction};
pub(crate) use error::{Failure, after_sending, answered, code_of, connecting, in_time};
pub(crate) use foreign::Foreign;
pub(crate) use gate::Line;
pub use hosts::Hosts;
pub(crate) use kind::{Kind, Turn};
pub(crate) use limit::refusal;
pub(crate) use role::DENIED;
pub(crate) use server::{Backend, Server};
pub(crate) use sessions::{Session, Sessions};
pub(crate) use standby::{MAY_CONFIRM, NEEDED, Origin};
pub(crate) use transaction::Tx;

/// Counts the savepoints of a connection.
type Manager = <sqlx::Postgres as sqlx::Database>::TransactionManager;

/// At a higher isolation level, a statement that waited for a row would not see its newest version.
pub(crate) const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";

/// How many connections a transaction tries, besides those that other code has spoiled. Each has a call timeout.
const CONNECTIONS: u32 = 4;
