//! Entries as bytes. Later versions have to read these bytes, so a changed format needs its own version byte.

use ::bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri};
use idem_core::{BoxError, StoredResponse};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use uuid::Uuid;

use super::{Entry, Progress};
use crate::{
    Draft,
    clock::{from_millis, to_millis},
};

pub(super) mod legacy;

const V1: u8 = 1;
/// Like [`V1`], with an empty key header. Code that would send it empty does not know this format.
const WITHOUT_HEADER: u8 = 0;
/// An account, and then the fields of [`V1`]. Code that would send it for any account does not know this format.
const WITH_ACCOUNT: u8 = 2;

/// The fields of an [`Entry`] in their order. Times are in milliseconds since 1970.
#[derive(Serialize, Deserialize)]
struct EntryV1 {
    name: String,
    key: String,
    key_header: (String, Bytes),
    method: String,
    uri: String,
    headers: Vec<(String, Bytes)>,
    body: Bytes,
    horizon: u64,
    recorded_at: u64,
    progress: ProgressV1,
}

#[derive(Serialize, Deserialize)]
struct ProgressV1 {
    version: u64,
    attempts: u32,
    first_sent_at: Option<u64>,
    first_sent_up: Option<(u128, i64)>,
    noted_at: u64,
    busy_until: u64,
    attempt_id: u128,
    is_unmarked: bool,
    answer: Option<(u16, Bytes, Bytes)>,
}

impl Entry {
    /// Turns the entry into bytes, for the columns of a journal.
    ///
    /// # Panics
    /// Never, because every entry has an encoding.
    pub fn encode(&self) -> Vec<u8> {
        let draft = &self.draft;
        let line = |(name, value): (&HeaderName, &HeaderValue)| {
            (name.to_string(), Bytes::copy_from_slice(value.as_bytes()))
        };
        let format = if self.key_header.1.is_empty() { WITHOUT_HEADER } else { V1 };
        let entry = EntryV1 {
            name: self.name.clone(),
            key: self.key.as_str().to_owned(),
            key_header: line((&self.key_header.0, &self.key_header.1)),
            method: draft.method.to_string(),
            uri: draft.uri.to_string(),
            headers: draft.headers.iter().map(line).collect(),
            body: draft.body.clone(),
            horizon: u64::try_from(self.horizon.as_millis()).unwrap_or(u64::MAX),
            recorded_at: to_millis(self.recorded_at),
            progress: ProgressV1::of(&self.progress),
        };
        // A `u8` is encoded as itself, so the first byte is the format.
        let bytes = match &self.account {
            Some(account) => postcard::to_vec(&(WITH_ACCOUNT, account, entry)),
            None => postcard::to_vec(&(format, entry)),
        };
        #[expect(clippy::expect_used, reason = "it grows as it needs, and every length is known")]
        bytes.expect("an encoding")
    }

    /// The inverse of [`Entry::encode`].
    ///
    /// # Errors
    /// If the bytes have a later version, are cut short or are not an entry. A journal reports that as `Corrupt`.
    pub fn decode(bytes: &[u8]) -> Result<Self, BoxError> {
        if let Some((&WITH_ACCOUNT, rest)) = bytes.split_first() {
            let (account, entry) = postcard::from_bytes_exact(rest)?;
            return Ok(Self { account: Some(account), ..Self::from_v1(entry)? });
        }
        decode(bytes).and_then(Self::from_v1).or_else(|error| legacy::entry(bytes).map_err(|_| error))
    }

    fn from_v1(entry: EntryV1) -> Result<Self, BoxError> {
        let mut headers = HeaderMap::new();
        for (name, value) in entry.headers {
            headers.try_append(HeaderName::try_from(name)?, HeaderValue::from_maybe_shared(value)?)?;
        }
        let (name, value) = entry.key_header;
        let mut key_header = (HeaderName::try_from(name)?, HeaderValue::from_maybe_shared(value)?);
        key_header.1.set_sensitive(true);
        let method = Method::from_bytes(entry.method.as_bytes())?;
        Ok(Self {
            name: entry.name,
            account: None,
            key: entry.key.parse()?,
            key_header,
            draft: Draft { method, uri: Uri::try_from(entry.uri)?, headers, body: entry.body, key: None },
            horizon: Duration::from_millis(entry.horizon),
            recorded_at: from_millis(entry.recorded_at),
            progress: entry.progress.into_progress()?,
        })
    }
}

impl ProgressV1 {
    fn of(progress: &Progress) -> Self {
        let answer = progress.answer.as_ref();
        Self {
            version: progress.version,
            attempts: progress.attempts,
            first_sent_at: progress.first_sent_at.map(to_millis),
            first_sent_up: progress.first_sent_up.map(|(start, up)| (start.as_u128(), up)),
            noted_at: to_millis(progress.noted_at),
            busy_until: to_millis(progress.busy_until),
            attempt_id: progress.attempt_id.as_u128(),
            is_unmarked: progress.is_unmarked,
            answer: answer.map(|answer| (answer.status(), answer.encode_headers(), answer.body().clone())),
        }
    }

    fn into_progress(self) -> Result<Progress, BoxError> {
        if i64::try_from(self.version).is_err() {
            return Err("the version of the entry is above the limit of its column".into());
        }
        let answer =
            self.answer.map(|(status, headers, body)| StoredResponse::from_columns(status, headers, body));
        Ok(Progress {
            version: self.version,
            attempts: self.attempts,
            first_sent_at: self.first_sent_at.map(from_millis),
            first_sent_up: self.first_sent_up.map(|(start, up)| (Uuid::from_u128(start), up)),
            noted_at: from_millis(self.noted_at),
            busy_until: from_millis(self.busy_until),
            attempt_id: Uuid::from_u128(self.attempt_id),
            is_unmarked: self.is_unmarked,
            answer: answer.transpose()?,
        })
    }
}

fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, BoxError> {
    match bytes.split_first() {
        Some((&(V1 | WITHOUT_HEADER), rest)) => Ok(postcard::from_bytes_exact(rest)?),
        Some((version, _)) => Err(format!(
            "a later version of this library wrote it, in format {version}; this one reads up to format {WITH_ACCOUNT}"
        )
        .into()),
        None => Err("the entry is empty".into()),
    }
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;
    use crate::{Host, clock::now, journal::LockOutcome};

    fn entry() -> Entry {
        let request = Request::patch("https://a.example/b?c=d").header("x", "1").header("x", "2");
        let draft = Draft::new(request.body(vec![0, 255]).expect("a request"));
        let entry = Entry::new("a name", "a key".parse().expect("a key"), draft, &Host::idem(), now());
        let LockOutcome::Locked(entry) = entry.begin(now(), Duration::from_secs(30)) else { panic!("busy") };
        entry.answered(now(), StoredResponse::new(201, "done").expect("a status").header("location", "/7"))
    }

    #[test]
    fn an_entry_is_read_as_it_was_written() {
        let entry = entry();
        assert_eq!(Entry::decode(&entry.encode()).expect("whole"), entry);
    }

    #[test]
    fn incomplete_changed_and_newer_entries_are_refused() {
        let bytes = entry().encode();
        for end in 0..bytes.len() {
            assert!(Entry::decode(&bytes[..end]).is_err(), "cut at {end}");
        }
        assert!(Entry::decode(&[&bytes[..], &[0]].concat()).is_err());
        let error = Entry::decode(&[&[3], &bytes[1..]].concat()).expect_err("another version");
        assert!(error.to_string().contains("later version"), "{error}");
        assert!(error.to_string().contains("format 3; this one reads up to format 2"), "{error}");
    }

    #[test]
    fn a_version_that_cannot_grow_is_refused() {
        let mut entry = entry();
        entry.progress.version = u64::MAX;
        assert!(Entry::decode(&entry.encode()).is_err());
    }

    #[test]
    fn an_entry_of_version_1_still_decodes() {
        let golden = [
            &[1, 1][..],
            b"n",
            &[1],
            b"k",
            &[1],
            b"h",
            &[1],
            b"k",
            &[3],
            b"PUT",
            &[16],
            b"http://a.example",
            &[1, 1],
            b"x",
            &[1],
            b"y",
            &[1],
            b"z",
            &[5, 7, 1, 0, 0, 0, 9, 8, 0, 0, 0],
        ]
        .concat();
        let entry = Entry::decode(&golden).expect("golden entry");
        assert_eq!((entry.name.as_str(), entry.key.as_str(), &*entry.draft.body), ("n", "k", &b"z"[..]));
        assert_eq!((entry.horizon, entry.recorded_at), (Duration::from_millis(5), from_millis(7)));
        assert_eq!((entry.progress.noted_at, entry.progress.busy_until), (from_millis(9), from_millis(8)));

        // Release 0.1.11 refuses this first byte.
        let with_account = [&[2, 3], &b"ann"[..], &golden[1..]].concat();
        let entry = Entry { account: Some("ann".to_owned()), ..entry };
        assert_eq!(Entry::decode(&with_account).expect("golden entry"), entry);
        assert!(entry.encode().starts_with(&with_account[..9]));
    }
}
