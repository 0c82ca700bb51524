//! The wrappers and the extractor for axum.

pub(crate) mod extract;
mod finish;
pub(crate) mod handler;
mod mount;
