//! Lists and counts of operations.

pub(crate) mod activity;
pub(crate) mod backlog;
pub(crate) mod log;
pub(crate) mod operations;
pub(crate) mod retries;
mod waiting;
