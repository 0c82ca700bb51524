//! The encrypted form of a journal: a plain first line, and then parts.
//!
//! The line is `{"v":3,"sealed":true,"route":…}`, so older code takes the data for a newer journal and
//! neither runs nor decides anything. A part is its kind, its length as a big-endian `u32`, and a sealed
//! value that is bound to the tag of the part before it. A long journal only appends to its parts, apart from
//! the last one.
//!
//! The first line ends with a line feed. The kind of a part is 0 if more follow. The last part has the kind 2
//! if nothing was done, and 1 otherwise. To leave room for this framing, the size limit of a sealed journal
//! is the store's limit less 1/32 of it and 4 KiB. `values/keyring.rs` lists the context of a part.

use std::{
    fmt,
    iter::from_fn,
    sync::{Mutex, PoisonError},
};

use serde_json::{Deserializer, Value};

use super::Journal;
use crate::{
    KeyId,
    error::Invalid,
    values::{
        checkpoint::{Prefix, RecoveryPoint},
        keyring::{Keyring, OVERHEAD, SealedValue, Unopened},
    },
    verdict::Reached,
};

const START: &str = r#"{"v":3,"sealed":true"#;
const FIELD: &str = "journal";

/// The kinds of a part. The last one tells a store, which has no key, whether a cancel may succeed.
const MORE: u8 = 0;
const LAST: u8 = 1;
const LAST_NOTHING_DONE: u8 = 2;

/// The least content of a part that is not the last, which bounds what the parts add.
const PART: usize = 1024;

/// Returns how much plain data fits into `room` bytes.
pub(crate) fn fits_into(room: usize) -> usize {
    (room - room / 32).saturating_sub(4096)
}

/// Seals what one claim writes.
pub(crate) struct Sealer {
    pub(crate) keyring: Keyring,
    parts: Mutex<Parts>,
}

/// The parts that no longer change.
#[derive(Default)]
struct Parts {
    prefix: Prefix,
    ends: Vec<End>,
}

/// The end of a part.
struct End {
    /// Its offset in the plain journal.
    plain: usize,
    /// Its offset in the sealed journal.
    sealed: usize,
    tag: Vec<u8>,
}

impl Parts {
    /// Seals the stable data of the point that no part has yet, if they are enough for a part.
    fn add_stable(&mut self, keyring: &Keyring, id: &KeyId, point: &RecoveryPoint) {
        let plain_start = self.ends.last().map_or(0, |end| end.plain);
        let plain_end = point.stable().end;
        if plain_end < plain_start + PART {
            return;
        }
        let mut plain = point.data_from(plain_start);
        plain.truncate(plain_end - plain_start);
        let mut data = if plain_start == 0 { first_line(&plain) } else { Vec::new() };
        let before = self.ends.last().map_or(&data, |end| &end.tag).clone();
        let tag = push(&mut data, keyring, &context(id, &before, &[MORE], None), MORE, &plain);
        self.prefix.extend(&data);
        self.ends.push(End { plain: plain_end, sealed: self.prefix.len(), tag });
    }

    /// Returns the end of the last part that lies within so many plain bytes.
    fn last_end_within(&self, plain: usize) -> Option<&End> {
        let count = self.ends.partition_point(|end| end.plain <= plain);
        self.ends.get(count.checked_sub(1)?)
    }
}

impl Sealer {
    pub(crate) fn new(keyring: Keyring) -> Self {
        Self { keyring, parts: Mutex::default() }
    }

    /// Seals only what is new in a long journal. The result is as [stable](RecoveryPoint::stable) as the
    /// point.
    pub(crate) fn seal(&self, id: &KeyId, point: &RecoveryPoint) -> Result<RecoveryPoint, Invalid> {
        let stable = point.stable();
        let mut parts = self.parts.lock().unwrap_or_else(PoisonError::into_inner);
        parts.add_stable(&self.keyring, id, point);
        let Some(end) = parts.last_end_within(stable.end) else { return seal(&self.keyring, id, point) };
        let mut data = Vec::new();
        let (named, kind) = (named(point), [if point.is_nothing_done { LAST_NOTHING_DONE } else { LAST }]);
        let context = context(id, &end.tag, &kind, Some(&named));
        push(&mut data, &self.keyring, &context, kind[0], &point.data_from(end.plain));
        let sealed_start = parts.last_end_within(stable.start).map_or(0, |start| start.sealed);
        let prefix = parts.prefix.with_stable(sealed_start..end.sealed);
        Ok(RecoveryPoint::long(point.checkpoint(), point.name(), data)?.after(Some(&prefix)))
    }
}

impl fmt::Debug for Sealer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.keyring.fmt(f)
    }
}

/// Seals a point as one part.
pub(crate) fn seal(keyring: &Keyring, id: &KeyId, point: &RecoveryPoint) -> Result<RecoveryPoint, Invalid> {
    let is_idle = Journal::decode(0, Some(point)).is_ok_and(|journal| journal.reached().is_nothing_done());
    let (line, kind) = (first_line(point.data()), if is_idle { LAST_NOTHING_DONE } else { LAST });
    let mut data = line.clone();
    push(&mut data, keyring, &context(id, &line, &[kind], Some(&named(point))), kind, point.data());
    RecoveryPoint::long(point.checkpoint(), point.name(), data)
}

pub(crate) fn open(keyring: &Keyring, id: &KeyId, point: &RecoveryPoint) -> Result<RecoveryPoint, Unopened> {
    let Some((mut before, mut rest)) = split(point.data()) else {
        return keyring.allow_plain(FIELD).map(|()| point.clone());
    };
    let changed = || Unopened::Changed(SealedValue::of(FIELD, first_value(point.data())));
    let (mut plain, named) = (Vec::with_capacity(rest.len()), named(point));
    loop {
        let (kind, value) = take(&mut rest).ok_or_else(changed)?;
        let last = (kind != MORE).then_some(&*named);
        plain.append(&mut keyring.open(FIELD, &context(id, before, &[kind], last), value)?);
        match (kind, rest) {
            (MORE, _) => before = value.get(..OVERHEAD).ok_or_else(changed)?,
            (_, []) => {
                return RecoveryPoint::long(point.checkpoint(), point.name(), plain).map_err(|_| changed());
            }
            _ => return Err(changed()),
        }
    }
}

/// Returns the key of the data, if it is a sealed journal.
pub(crate) fn sealed(data: &[u8]) -> Option<SealedValue> {
    split(data).map(|_| SealedValue::of(FIELD, first_value(data)))
}

pub(crate) fn did_nothing(data: &[u8]) -> bool {
    let Some((_, mut parts)) = split(data) else { return false };
    from_fn(|| take(&mut parts)).last().is_some_and(|(kind, _)| kind == LAST_NOTHING_DONE)
}

/// Returns the least that a journal may have reached, by what can be seen without its key.
pub(crate) fn reached(point: Option<&RecoveryPoint>) -> Reached {
    if point.is_some_and(|point| did_nothing(point.data())) {
        Reached::Nothing
    } else {
        Reached::PerhapsCalled
    }
}

/// Reads the route from the start of a journal, plain or sealed.
pub(crate) fn route(data: &[u8]) -> Option<String> {
    let rest = data.strip_prefix(START.as_bytes()).or_else(|| data.strip_prefix(b"{\"v\":")?.get(1..))?;
    Deserializer::from_slice(rest.strip_prefix(b",\"route\":")?).into_iter().next()?.ok()
}

fn first_line(plain: &[u8]) -> Vec<u8> {
    let route = route(plain).map(|route| format!(",\"route\":{}", Value::from(route)));
    format!("{START}{}}}\n", route.unwrap_or_default()).into_bytes()
}

/// Returns the first line and the parts.
fn split(data: &[u8]) -> Option<(&[u8], &[u8])> {
    let line =
        data.starts_with(START.as_bytes()).then(|| data.split_inclusive(|byte| *byte == b'\n').next())??;
    data.split_at_checked(line.len())
}

fn first_value(data: &[u8]) -> &[u8] {
    split(data).and_then(|(_, parts)| parts.get(5..)).unwrap_or_default()
}

/// The last part is also bound to its checkpoint, so that the data of an earlier one cannot stand for it.
fn named(point: &RecoveryPoint) -> Vec<u8> {
    [&point.checkpoint().to_be_bytes()[..], point.name().as_bytes()].concat()
}

fn context<'a>(id: &'a KeyId, before: &'a [u8], kind: &'a [u8], named: Option<&'a [u8]>) -> Vec<&'a [u8]> {
    id.context(FIELD).into_iter().chain([before, kind]).chain(named).collect()
}

/// Appends a part, and returns what the next one is bound to.
fn push(data: &mut Vec<u8>, keyring: &Keyring, context: &[&[u8]], kind: u8, plain: &[u8]) -> Vec<u8> {
    let value = keyring.seal(context, plain);
    data.push(kind);
    data.extend(u32::try_from(value.len()).unwrap_or(u32::MAX).to_be_bytes());
    data.extend_from_slice(&value);
    value.into_iter().take(OVERHEAD).collect()
}

fn take<'a>(parts: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let ([kind, length @ ..], rest) = parts.split_first_chunk::<5>()?;
    let (value, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *parts = rest;
    Some((*kind, value))
}
