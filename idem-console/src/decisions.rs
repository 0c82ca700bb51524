//! What a person writes about an operation: a finding, a response, a stop or a retry.

pub(crate) mod batch;
pub(crate) mod problem;
pub(crate) mod result_shape;
pub(crate) mod result_text;
mod reused_ids;
pub(crate) mod ruling;
pub(crate) mod stops;
pub(crate) mod twins;
mod writing;
