//! The records of keys: claims, fenced writes, the transactions of handlers, and the calls of operators.

mod admin;
mod claim;
mod copy;
mod list;
mod log;
mod operation_tx;
mod parts;
mod row_security;
mod search;
mod step;
mod store;
mod tombstones;
pub(crate) mod transaction;
pub(crate) mod write;
mod write_set;

pub use operation_tx::OperationTx;
pub use step::StepTx;
pub use write_set::WriteSet;
