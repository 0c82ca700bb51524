//! Entries as idem 7dc7878 wrote them. They have the version byte 1 too, and three fields less.

use ::bytes::Bytes;
use idem_core::BoxError;
use serde::Deserialize;

use super::{Entry, EntryV1, Progress, ProgressV1, decode};

#[derive(Deserialize)]
struct LegacyEntry {
    name: String,
    key: String,
    method: String,
    uri: String,
    headers: Vec<(String, Bytes)>,
    body: Bytes,
    horizon: u64,
    recorded_at: u64,
    progress: LegacyProgress,
}

#[derive(Deserialize)]
struct LegacyProgress {
    version: u64,
    attempts: u32,
    first_sent_at: Option<u64>,
    noted_at: u64,
    busy_until: u64,
    attempt_id: u128,
    answer: Option<(u16, Bytes, Bytes)>,
}

pub(in crate::journal) fn entry(bytes: &[u8]) -> Result<Entry, BoxError> {
    let old: LegacyEntry = decode(bytes)?;
    Entry::from_v1(EntryV1 {
        name: old.name,
        key: old.key,
        // A guessed form could be another key for the server. Only the client's rules know the right one.
        key_header: ("idempotency-key".to_owned(), Bytes::new()),
        method: old.method,
        uri: old.uri,
        headers: old.headers,
        body: old.body,
        horizon: old.horizon,
        recorded_at: old.recorded_at,
        progress: old.progress.into(),
    })
}

pub(in crate::journal) fn progress(bytes: &[u8]) -> Result<Progress, BoxError> {
    ProgressV1::from(decode::<LegacyProgress>(bytes)?).into_progress()
}

impl From<LegacyProgress> for ProgressV1 {
    fn from(old: LegacyProgress) -> Self {
        Self {
            version: old.version,
            attempts: old.attempts,
            first_sent_at: old.first_sent_at,
            first_sent_up: None,
            noted_at: old.noted_at,
            busy_until: old.busy_until,
            attempt_id: old.attempt_id,
            is_unmarked: false,
            answer: old.answer,
        }
    }
}
