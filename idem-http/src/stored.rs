//! Stores a request with its claim, and rebuilds the request for the worker.

pub(crate) mod captured;
pub(crate) mod rebuilt;
pub(crate) mod trace;
