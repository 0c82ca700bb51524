//! The format of the table, which is the number in the name of its empty column `format_N`, or 1 without one.
//!
//! A column is the same in both databases, survives every dump, needs no right to be read, and does not disturb
//! code that does not know it. A change that older code must not use renames it.

use idem_core::error::{StoreError, StoreErrorKind};

const FORMAT: u64 = 1;

/// Makes a [`Layout::Legacy`] current, except for its index. The entries stay as they are.
pub(super) const CONVERT: &str = "ALTER TABLE idem_intent RENAME COLUMN noted_at TO answered_at;
    UPDATE idem_intent SET answered_at = 0 WHERE NOT answered;
    ALTER TABLE idem_intent DROP COLUMN answered;
    ALTER TABLE idem_intent DROP COLUMN sent_until;
    ALTER TABLE idem_intent ADD COLUMN format_1 boolean";

#[derive(PartialEq, Eq)]
pub(super) enum Layout {
    Current,
    /// The table of idem 7dc7878.
    Legacy,
}

impl Layout {
    pub(super) fn of(columns: &[String]) -> Result<Self, StoreError> {
        let has = |names: &[&str]| names.iter().all(|name| columns.iter().any(|column| column == name));
        let is_journal = has(&["name", "key", "version", "entry"]);
        let format = columns.iter().filter_map(|name| name.strip_prefix("format_")?.parse().ok()).max();
        let found = match format {
            None | Some(FORMAT) if is_journal && has(&["answered_at"]) => return Ok(Self::Current),
            None if is_journal && has(&["answered", "noted_at", "sent_until"]) => return Ok(Self::Legacy),
            None | Some(FORMAT) => "the columns of no known format".to_owned(),
            Some(format) => format!("format {format}"),
        };
        Err(StoreError::new(StoreErrorKind::Invalid, "open").because(format!(
            "the table idem_intent has {found}, and this code reads format {FORMAT}: \
             use the version of idem-client that wrote it"
        )))
    }
}
