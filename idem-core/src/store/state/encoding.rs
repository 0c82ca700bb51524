//! Encodes a whole record as one value. [`Record::encode`] has the layout.

use std::time::{Duration, SystemTime};

use bytes::{Buf as _, BufMut as _, Bytes};

use super::{Record, RepeatUntil, State};
use crate::{
    Fingerprint, KeyId, Scope, StoredResponse,
    error::{StoreError, StoreErrorKind},
    store::{AttemptId, OperationId, RecoveryPoint, StoredRequest},
};

const VERSION: u8 = 1;
const NANOS_PER_SECOND: u32 = 1_000_000_000;

impl Record {
    /// Encodes the whole record, for a store that keeps one value for each key.
    ///
    /// The first byte is the version of the format, and every later release reads it. Equal records have
    /// equal bytes. The key, the request and the response are not encrypted.
    ///
    /// # Layout
    ///
    /// The fields are written in this order. Numbers are big-endian. *Bytes* are a `u64` length and the
    /// content, with text in UTF-8. A *time* is an `i64` of seconds since 1970, rounded down, and a `u32` of
    /// nanoseconds. Tags have one byte.
    ///
    /// | field | form |
    /// |---|---|
    /// | format | the byte 1 |
    /// | scope, key | bytes each |
    /// | `operation`, `attempt`, `fingerprint` | 16, 16 and 33 bytes, without a length |
    /// | `token`, `version`, `checkpoint` | a `u64` below 2^63 each |
    /// | `created_at`, `claimed_at`, `lease_until`, `expires_at` | a time each |
    /// | `repeat_until` | 0 never; 1 and a time; 2 always |
    /// | `point` | 0 none; 1, its number as a `u64`, then name and data as bytes |
    /// | `request` | 0 none; 1, then route and data as bytes |
    /// | `state` | 0 in progress; 1 completed, a time, the status as a `u16`, then encoded headers and body as bytes; 2 failed and a time |
    ///
    /// Three vectors in `idem-memory/tests/suite/encoding.rs` pin the format.
    pub fn encode(&self) -> Vec<u8> {
        // Without `..`, a new field does not compile until it is encoded.
        let Self {
            id,
            operation,
            attempt,
            token,
            fingerprint,
            state,
            version,
            checkpoint,
            claimed_at,
            lease_until,
            repeat_until,
            point,
            request,
            created_at,
            expires_at,
        } = self;
        let mut out = Vec::with_capacity(512);
        out.put_u8(VERSION);
        put_bytes(&mut out, id.scope().as_str());
        put_bytes(&mut out, id.key().as_str());
        out.put_slice(&operation.to_bytes());
        out.put_slice(&attempt.to_bytes());
        out.put_slice(&fingerprint.to_bytes());
        for counter in [token, version, checkpoint] {
            out.put_u64(*counter);
        }
        for time in [created_at, claimed_at, lease_until, expires_at] {
            put_time(&mut out, *time);
        }
        match repeat_until {
            RepeatUntil::Never => out.put_u8(0),
            RepeatUntil::At(time) => {
                out.put_u8(1);
                put_time(&mut out, *time);
            }
            RepeatUntil::Always => out.put_u8(2),
        }
        out.put_u8(point.is_some().into());
        if let Some(point) = point {
            out.put_u64(point.checkpoint());
            put_bytes(&mut out, point.name());
            put_bytes(&mut out, point.data());
        }
        out.put_u8(request.is_some().into());
        if let Some(request) = request {
            put_bytes(&mut out, request.route());
            put_bytes(&mut out, request.data());
        }
        match state {
            State::InProgress => out.put_u8(0),
            State::Completed { response, ended_at } => {
                out.put_u8(1);
                put_time(&mut out, *ended_at);
                out.put_u16(response.status());
                put_bytes(&mut out, response.encode_headers());
                put_bytes(&mut out, response.body());
            }
            State::Failed { ended_at } => {
                out.put_u8(2);
                put_time(&mut out, *ended_at);
            }
        }
        out
    }

    /// Reads what [`encode`](Self::encode) wrote. There is no checksum: the database has to keep the bytes.
    ///
    /// # Errors
    /// `Corrupt` if the value is cut, has bytes left over, has an invalid field or is of an unknown version.
    /// Return this error. A store that takes such a record for a missing one runs its request again.
    pub fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        let mut reader = Reader(bytes);
        let [format] = reader.field("format", Reader::array)?;
        if format != VERSION {
            return Err(corrupt(format!("the record has format {format}, and this release reads {VERSION}")));
        }
        // Fields are evaluated in the order in which they are written here.
        let record = Self {
            id: KeyId::new(
                reader.field("scope", |it| Scope::new(it.text()?).ok())?,
                reader.field("key", |it| it.text()?.parse().ok())?,
            ),
            operation: OperationId::from_bytes(reader.field("operation", Reader::array)?),
            attempt: AttemptId::from_bytes(reader.field("attempt", Reader::array)?),
            fingerprint: Fingerprint::from_bytes(reader.field("fingerprint", Reader::array)?),
            token: reader.field("token", Reader::counter)?,
            version: reader.field("version", Reader::counter)?,
            checkpoint: reader.field("checkpoint", Reader::counter)?,
            created_at: reader.field("created_at", Reader::time)?,
            claimed_at: reader.field("claimed_at", Reader::time)?,
            lease_until: reader.field("lease_until", Reader::time)?,
            expires_at: reader.field("expires_at", Reader::time)?,
            repeat_until: reader.field("repeat_until", Reader::repeat_until)?,
            point: reader
                .optional("point", |it| RecoveryPoint::long(it.counter()?, it.text()?, it.bytes()?).ok())?,
            request: reader.optional("request", |it| StoredRequest::new(it.text()?, it.bytes()?).ok())?,
            state: reader.field("state", Reader::state)?,
        };
        match reader.0.len() {
            0 => Ok(record),
            left => Err(corrupt(format!("bytes follow the record; seen={left}"))),
        }
    }
}

fn corrupt(reason: String) -> StoreError {
    StoreError::new(StoreErrorKind::Corrupt, "decode").because(reason)
}

fn put_bytes(out: &mut Vec<u8>, bytes: impl AsRef<[u8]>) {
    out.put_u64(bytes.as_ref().len() as u64);
    out.put_slice(bytes.as_ref());
}

/// Writes the whole seconds since 1970, rounded down, and the nanoseconds after them.
fn put_time(out: &mut Vec<u8>, time: SystemTime) {
    let (seconds, nanos) = match time.duration_since(SystemTime::UNIX_EPOCH) {
        Ok(after) => (0_i64.saturating_add_unsigned(after.as_secs()), after.subsec_nanos()),
        Err(before) => {
            let seconds = 0_i64.saturating_sub_unsigned(before.duration().as_secs());
            match before.duration().subsec_nanos() {
                0 => (seconds, 0),
                nanos => (seconds.saturating_sub(1), NANOS_PER_SECOND - nanos),
            }
        }
    };
    out.put_i64(seconds);
    out.put_u32(nanos);
}

/// The bytes that are not read yet.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn field<T>(&mut self, name: &str, read: impl FnOnce(&mut Self) -> Option<T>) -> Result<T, StoreError> {
        read(self).ok_or_else(|| corrupt(format!("the field {name} is cut or invalid")))
    }

    fn optional<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Result<Option<T>, StoreError> {
        self.field(name, |it| match it.array()? {
            [0] => Some(None),
            [1] => read(it).map(Some),
            _ => None,
        })
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    /// Reads a counter of at most `i64::MAX`, so that the state functions can add to it without an overflow.
    fn counter(&mut self) -> Option<u64> {
        self.0.try_get_i64().ok()?.try_into().ok()
    }

    fn slice(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.counter()?).ok()?;
        self.0.split_off(..length)
    }

    fn bytes(&mut self) -> Option<Bytes> {
        self.slice().map(Bytes::copy_from_slice)
    }

    fn text(&mut self) -> Option<&'a str> {
        str::from_utf8(self.slice()?).ok()
    }

    fn time(&mut self) -> Option<SystemTime> {
        let seconds = self.0.try_get_i64().ok()?;
        let nanos = self.0.try_get_u32().ok().filter(|nanos| *nanos < NANOS_PER_SECOND)?;
        let (epoch, span) = (SystemTime::UNIX_EPOCH, Duration::from_secs(seconds.unsigned_abs()));
        let whole = if seconds < 0 { epoch.checked_sub(span) } else { epoch.checked_add(span) };
        whole?.checked_add(Duration::from_nanos(nanos.into()))
    }

    fn repeat_until(&mut self) -> Option<RepeatUntil> {
        match self.array()? {
            [0] => Some(RepeatUntil::Never),
            [1] => self.time().map(RepeatUntil::At),
            [2] => Some(RepeatUntil::Always),
            _ => None,
        }
    }

    fn state(&mut self) -> Option<State> {
        match self.array()? {
            [0] => Some(State::InProgress),
            [1] => {
                let (ended_at, status) = (self.time()?, self.0.try_get_u16().ok()?);
                let response = StoredResponse::from_columns(status, self.bytes()?, self.bytes()?).ok()?;
                Some(State::Completed { response, ended_at })
            }
            [2] => Some(State::Failed { ended_at: self.time()? }),
            _ => None,
        }
    }
}

#[cfg(test)]
#[cfg(not(idem_schedules))]
mod tests {
    use super::*;

    #[cfg(feature = "__test")]
    #[test]
    fn fuzz_records() {
        let at = SystemTime::UNIX_EPOCH + Duration::new(1_800_000_000, 7);
        let running = Record {
            id: KeyId::new(Scope::new("é").expect("valid"), "k".parse().expect("valid")),
            operation: OperationId::from_bytes([1; 16]),
            attempt: AttemptId::from_bytes([2; 16]),
            fingerprint: Fingerprint::from_bytes([1; 33]),
            token: 2,
            version: 5,
            checkpoint: 3,
            created_at: at,
            claimed_at: at,
            lease_until: at,
            expires_at: at,
            repeat_until: RepeatUntil::At(at),
            point: RecoveryPoint::new(3, "charge", "{}").ok(),
            request: StoredRequest::new("charges", "body").ok(),
            state: State::InProgress,
        };
        let state =
            State::Completed { response: StoredResponse::json(201, "ok").expect("valid"), ended_at: at };
        let completed = Record { state, request: None, ..running.clone() };
        let response = StoredResponse::of_envelope(vec![7; 64].into());
        let sealed = Record { state: State::Completed { response, ended_at: at }, ..completed.clone() };
        idem_test_helpers::fuzz::run(
            "records",
            &[&running.encode(), &completed.encode(), &sealed.encode()],
            |bytes| {
                let Ok(record) = Record::decode(bytes) else { return false };
                if matches!(&record.state, State::Completed { response, .. } if response.envelope().is_some())
                {
                    // The status and the body beside a sealed response are placeholders, which a reader drops.
                    assert_eq!(Record::decode(&record.encode()).expect("decodes"), record);
                } else {
                    assert_eq!(record.encode(), bytes);
                }
                true
            },
        );
    }
}
