//! The wrappers and the extractor for axum.

pub(crate) mod extract;
pub(crate) mod handler;
