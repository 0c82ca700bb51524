//! Text that comes from people, providers and stored errors, and text that goes to people. Nothing here reads a store.

pub(crate) mod error_pattern;
pub(crate) mod escape;
pub(crate) mod flag;
pub(crate) mod format;
pub(crate) mod provider_ids;
pub(crate) mod sanitize;
pub(crate) mod stored_error;
pub(crate) mod time;
