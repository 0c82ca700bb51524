//! A provider's export: reading it, and settling operations in doubt from it.

pub(crate) mod reconcile;
pub(crate) mod sheet;
