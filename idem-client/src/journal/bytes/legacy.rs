//! Entries as idem 7dc7878 wrote them. They have the version byte 1 too, and three fields less.

use ::bytes::Bytes;
use idem_core::BoxError;

use super::{Entry, EntryV1, Progress, ProgressV1, decode};

/// A field that was not written: postcard reads `()` from no bytes.
type Absent = ();
type LegacyEntry = EntryV1<Absent, LegacyProgress>;
type LegacyProgress = ProgressV1<Absent, Absent>;

pub(in crate::journal) fn entry(bytes: &[u8]) -> Result<Entry, BoxError> {
    let LegacyEntry { name, key, method, uri, headers, body, horizon, recorded_at, progress, .. } =
        decode(bytes)?;
    // A guessed form could be another key for the server. Only the client's rules know the right one.
    let key_header = ("idempotency-key".to_owned(), Bytes::new());
    let progress = progress.into();
    Entry::from_v1(EntryV1 {
        name,
        key,
        key_header,
        method,
        uri,
        headers,
        body,
        horizon,
        recorded_at,
        progress,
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
