//! Everything that a person can read about one operation.

pub(crate) mod details;
pub(crate) mod report;
pub(crate) mod request;
pub(crate) mod timeline;
