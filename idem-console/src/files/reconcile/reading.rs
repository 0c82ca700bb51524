//! How a person wants a file to be read.

/// What a person says about a file. `None` leaves the choice to the names in its header.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent choices")]
pub struct Reading {
    /// The column with provider keys, operations or references.
    pub key: Option<String>,
    /// The column with the status. An empty name says that there is none.
    pub status: Option<String>,
    /// What each status means.
    pub meanings: Vec<(String, Meaning)>,
    /// Only rows that have this value in this column are read.
    pub filter: Option<(String, String)>,
    /// The kept rows are about the effect of this name or label, and no other effect is decided. `payout *` means
    /// each name with that beginning.
    pub effect: Option<String>,
    /// Whether all rows are about that effect, so that the file needs no filter.
    pub is_of_one_kind: bool,
    /// Whether a meaning that no row needs is reported. A page keeps those of the column that it showed before.
    pub needs_each_meaning: bool,
    /// As for [`Desk::settle`](crate::Desk::settle).
    pub any_shape: bool,
    /// Whether the open keyed calls of blocked and stopped operations are settled too.
    pub blocked: bool,
}

/// What a status means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// The call happened. In the result, `<name>` stands for the cell of that column. It is empty for the default.
    Happened(String),
    /// The call did not happen.
    NotDone,
    /// The row is left out, and the other rows of its call decide.
    Ignored,
    /// The row decides nothing, and neither do the other rows of its call.
    Unknown,
}
