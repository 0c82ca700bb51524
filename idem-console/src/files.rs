//! A provider's export: settling operations in doubt from it, and auditing the books against it.

pub(crate) mod audit;
pub(crate) mod reconcile;
pub(crate) mod sheet;
