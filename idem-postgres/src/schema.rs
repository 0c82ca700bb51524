//! Finds, creates and checks the tables.

mod check;
mod find;
mod migrate;
mod replication;

pub use check::{Checked, Warning};
pub(crate) use find::settled;
pub use replication::Replication;
