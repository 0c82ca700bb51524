//! The wrappers and the extractor for axum.

mod erased;
pub(crate) mod extract;
mod finish;
pub(crate) mod handler;
mod mount;
