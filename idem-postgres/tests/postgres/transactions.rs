//! Transactions that record a step or end an operation, and what remains of them after each possible failure.

mod commits;
mod dropped;
mod fences;
mod guard;
mod halt;
mod messages;
mod savepoints;
pub(crate) mod shop;
mod steps;
mod suite;
mod write_sets;
