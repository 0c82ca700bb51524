//! Counts which encryption keys the content of a store still needs.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    StoredResponse,
    admin::{
        Admin,
        copy::{Row, Table},
    },
    error::StoreError,
    outbox::message::FIELD,
    store::{Record, State},
    values::keyring::SealedValue,
};

/// How much stored content needs one key, or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// The id of the key, or `None` for plain content.
    pub key_id: Option<String>,
    /// The records with such a value. A record may count for several keys.
    pub records: u64,
    /// Those of the records that are in progress or in doubt, and so do not expire.
    pub open: u64,
    /// The messages, published or not.
    pub messages: u64,
}

/// Lists the keys that are in use, after the plain content if there is any. It needs no key.
///
/// It reads all records and messages, a page at a time. Rows that are written meanwhile may be missed.
///
/// # Errors
/// The errors of [`Admin::export_rows`].
///
/// # Cancel safety
/// It writes nothing.
pub async fn usage(store: &dyn Admin) -> Result<Vec<Usage>, StoreError> {
    let mut keys = BTreeMap::new();
    for table in [Table::Records, Table::Outbox] {
        let mut rows = store.export_rows(table, None).await?;
        while let Some(last) = rows.last() {
            for row in &rows {
                count(&mut keys, row);
            }
            rows = store.export_rows(table, Some(last)).await?;
        }
    }
    Ok(keys.into_iter().map(|(key_id, usage)| Usage { key_id, ..usage }).collect())
}

fn count(keys: &mut BTreeMap<Option<String>, Usage>, row: &Row) {
    if let Row::Record(record) = row {
        for key_id in key_ids(record) {
            let usage = keys.entry(key_id).or_default();
            usage.records += 1;
            usage.open += u64::from(record.state == State::InProgress);
        }
    } else if let Row::Message(message) = row {
        let content = StoredResponse::from_columns(200, message.headers.clone(), "").ok();
        let sealed = content.as_ref().and_then(StoredResponse::envelope);
        keys.entry(sealed.map(|it| SealedValue::of(FIELD, it).key_id)).or_default().messages += 1;
    }
}

/// Returns the ids of the keys that a record's values are sealed with, and `None` if a value is plain.
fn key_ids(record: &Record) -> BTreeSet<Option<String>> {
    let has_response = matches!(record.state, State::Completed { .. }) && !record.is_tombstone();
    let values =
        [has_response, record.point.is_some(), record.request.is_some()].into_iter().filter(|it| *it).count();
    let sealed = record.sealed();
    let plain = (sealed.len() < values).then_some(None);
    sealed.into_iter().map(|value| Some(value.key_id)).chain(plain).collect()
}
