//! Lists and counts of operations.

pub(crate) mod activity;
pub(crate) mod backlog;
pub(crate) mod operations;
mod waiting;
