//! The records of keys: claims, fenced writes, the transactions of handlers, and the calls of operators.

mod admin;
mod claim;
pub(crate) mod group;
mod operation_tx;
pub(crate) mod parts;
mod row;
mod search;
mod step;
mod store;
pub(crate) mod transaction;
pub(crate) mod write;
pub(crate) mod write_set;

pub use operation_tx::OperationTx;
pub use step::StepTx;
pub use write_set::WriteSet;
