//! How a statement reaches the server, and what its failure means. Nothing here knows a table.

mod call;
mod columns;
mod error;
mod opening;
mod sessions;

pub(crate) use call::{ATTEMPTS, Bound, Call, Connected, delete};
pub(crate) use columns::{Columns, bigint, micros, since_1970};
pub(crate) use error::{Failure, after_sending, connecting};
pub(crate) use sessions::{Session, Sessions, Turn};

/// At a higher isolation level, a statement that waited for a row would not see its newest version.
pub(crate) const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";
