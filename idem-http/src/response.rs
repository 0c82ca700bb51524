//! The response of a handler: what it means for the operation, what is stored of it, and its replay.

pub(crate) mod body;
pub(crate) mod buffer;
pub(crate) mod headers;
pub(crate) mod judge;
pub(crate) mod refusal;
pub(crate) mod replay;
#[cfg(any(feature = "actix", feature = "axum"))]
pub(crate) mod reply;
