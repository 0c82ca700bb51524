//! The exit codes of the command. Scripts rely on their numbers.

pub(crate) const DONE: u8 = 0;
pub(crate) const FAILED: u8 = 1;
pub(crate) const WRONG_ARGUMENTS: u8 = 2;
/// The command or the person has refused, and nothing was written.
pub(crate) const REFUSED: u8 = 3;
pub(crate) const NOT_FOUND: u8 = 4;
/// A check has found trouble, or an action has left something undone.
pub(crate) const NEEDS_PERSON: u8 = 5;
