//! The normal form of pairs, written without regard for speed.

use std::collections::BTreeSet;

pub(super) fn canonical_pairs(raw: &[u8], ignored: &[&str]) -> Vec<u8> {
    let pairs = read(raw, ignored);
    let mut sorted: Vec<&Pair> = pairs.iter().collect();
    // The sort keys are cached, because one long name would otherwise be searched again for each other pair.
    sorted.sort_by_cached_key(|&pair| pair.name.list_name());
    write(sorted)
}

/// Returns the form of [`canonical_pairs`] without sorting, or `None` if no name repeats. In
/// `sku=A&gift=on&sku=B`, the position of `gift` may say which item it belongs to.
pub(super) fn ordered_pairs(raw: &[u8], ignored: &[&str]) -> Option<Vec<u8>> {
    let pairs = read(raw, ignored);
    let mut names = BTreeSet::new();
    pairs.iter().any(|pair| !names.insert(&pair.name.bytes)).then(|| write(pairs.iter().collect()))
}

fn read(raw: &[u8], ignored: &[&str]) -> Vec<Pair> {
    let pieces = raw.split(|byte| *byte == b'&').filter(|piece| !piece.is_empty());
    pieces.map(Pair::read).filter(|pair| !pair.is_ignored(ignored)).collect()
}

fn write(pairs: Vec<&Pair>) -> Vec<u8> {
    let mut form = Vec::new();
    for pair in pairs {
        pair.name.write(&mut form);
        match &pair.value {
            Some(value) => value.write(&mut form),
            None => form.push(ABSENT),
        }
    }
    form
}

const ABSENT: u8 = 0;
const DECODED: u8 = 1;
const AS_WRITTEN: u8 = 2;

struct Pair {
    name: Component,
    value: Option<Component>,
}

impl Pair {
    fn read(piece: &[u8]) -> Self {
        let mut halves = piece.splitn(2, |byte| *byte == b'=');
        let name = Component::read(halves.next().unwrap_or_default());
        Self { name, value: halves.next().map(Component::read) }
    }

    fn is_ignored(&self, ignored: &[&str]) -> bool {
        self.name.kind == DECODED && ignored.iter().any(|other| other.as_bytes() == self.name.bytes)
    }
}

/// The name or the value of a pair.
struct Component {
    kind: u8,
    bytes: Vec<u8>,
}

impl Component {
    fn read(raw: &[u8]) -> Self {
        match decode(raw) {
            Some(bytes) => Self { kind: DECODED, bytes },
            None => Self { kind: AS_WRITTEN, bytes: raw.to_vec() },
        }
    }

    /// Returns a name up to and including its first `[]`, or the whole name if it has none.
    fn list_name(&self) -> &[u8] {
        let end = self.bytes.windows(2).position(|two| two == b"[]").map_or(self.bytes.len(), |at| at + 2);
        self.bytes.split_at(end).0
    }

    fn write(&self, form: &mut Vec<u8>) {
        form.push(self.kind);
        form.extend_from_slice(&(self.bytes.len() as u64).to_be_bytes());
        form.extend_from_slice(&self.bytes);
    }
}

/// Returns `None` if an escape is invalid.
fn decode(raw: &[u8]) -> Option<Vec<u8>> {
    let mut decoded = Vec::with_capacity(raw.len());
    let mut bytes = raw.iter().copied();
    while let Some(byte) = bytes.next() {
        decoded.push(match byte {
            b'+' => b' ',
            b'%' => hex(bytes.next()?)? << 4 | hex(bytes.next()?)?,
            plain => plain,
        });
    }
    Some(decoded)
}

fn hex(digit: u8) -> Option<u8> {
    char::from(digit).to_digit(16).and_then(|value| u8::try_from(value).ok())
}
