//! Finds, creates and checks the tables.

mod check;
mod find;
mod migrate;

pub use check::{Checked, Warning};
pub(crate) use find::settled;
