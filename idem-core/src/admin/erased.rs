//! The report of an erasure.

use crate::KeyId;

/// What [`Admin::erase_scope`](super::Admin::erase_scope) has erased, or would erase, and what it leaves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Erased {
    /// The records that became tombstones.
    pub records: u64,
    /// The decisions and the logged actions that were deleted.
    pub decisions: u64,
    /// The published messages that were deleted.
    pub messages: u64,
    /// The open operations, which are left. Erase the scope again when they have ended.
    pub open: u64,
    /// The [names](KeyId::name) of at most 100 open operations.
    pub open_names: Vec<String>,
    /// The waiting messages and dead letters, which are left. Erase the scope again when they are published.
    pub unpublished: u64,
}

impl Erased {
    /// Counts an open operation. For stores.
    pub fn leave_open(&mut self, id: &KeyId) {
        self.open += 1;
        if self.open_names.len() < 100 {
            self.open_names.push(id.name());
        }
    }
}
