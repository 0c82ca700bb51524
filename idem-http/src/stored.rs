//! The request that is stored with a claim, and from which a worker rebuilds it.

pub(crate) mod captured;
pub(crate) mod rebuilt;
pub(crate) mod trace;
