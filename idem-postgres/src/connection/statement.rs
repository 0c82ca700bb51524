//! The values, rows and failures of a single statement, and the kinds of calls that send statements.

pub(super) mod bind;
pub(super) mod columns;
pub(super) mod error;
pub(super) mod kind;
pub(super) mod message;
