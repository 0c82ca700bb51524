//! The normal form of query strings and of `application/x-www-form-urlencoded` bodies.

use std::ops::Range;

/// Returns the pairs of `raw`, decoded and sorted, as bytes that can be read in only one way.
///
/// * Pairs are separated by `&`. An empty piece is ignored.
/// * Name and value are percent-decoded once, and `+` is a space. The result is bytes, without any character
///   set.
/// * Pairs are sorted by name, byte by byte. Pairs with the same name keep their order, because a reader may
///   use the first or the last of them.
/// * A name with `[]` is sorted only by the part up to its first `[]`. In
///   `item[][sku]=A&item[][gift]=1&item[][sku]=B`, the order says which item is the gift.
/// * `a` and `a=` differ. For some readers, the first is a flag and the second an empty text. A needless
///   refusal is the smaller error.
/// * A name or value with an invalid escape (`%zz`, or a `%` at the end) is kept as written and marked. So it
///   does not equal `%25zz` or anything else.
/// * Pairs whose decoded name is in `ignored` are left out.
///
/// Each pair is written as its name and its value. Both have a byte for their kind, then their length in
/// eight bytes, then their bytes. An absent value has only the first byte.
///
/// **Source:** the WHATWG URL standard, `application/x-www-form-urlencoded` parsing. The rules for `a=`,
/// invalid escapes and character sets differ, because that parser loses information there.
pub(crate) fn canonical_pairs(raw: &[u8], ignored: &[&str]) -> Vec<u8> {
    sorted_and_ordered_pairs(raw, ignored).0
}

/// Returns the form of [`canonical_pairs`], and if a name repeats, also that form without sorting. In
/// `sku=A&gift=on&sku=B`, the position of `gift` may say which item it belongs to.
pub(crate) fn sorted_and_ordered_pairs(raw: &[u8], ignored: &[&str]) -> (Vec<u8>, Option<Vec<u8>>) {
    let (ordered, places) = read(raw, ignored);
    let at = |place: &Range<usize>| ordered.get(place.clone()).unwrap_or_default();
    let pair = |(name, whole): &_| Pair { list_name: list_name(at(name)), name: at(name), whole: at(whole) };
    let mut pairs: Vec<_> = places.iter().map(pair).collect();
    pairs.sort_by_key(|pair| pair.list_name);
    let mut sorted = Vec::with_capacity(ordered.len());
    for pair in &pairs {
        sorted.extend_from_slice(pair.whole);
    }
    // Equal names have equal list names.
    let has_repeat = pairs.chunk_by_mut(|a, b| a.list_name == b.list_name).any(|list| {
        list.sort_unstable_by_key(|pair| pair.name);
        !list.is_sorted_by(|a, b| a.name < b.name)
    });
    (sorted, has_repeat.then_some(ordered))
}

const ABSENT: u8 = 0;
const DECODED: u8 = 1;
const AS_WRITTEN: u8 = 2;
/// The kind and the length, which precede the bytes of a name or a value.
const HEAD: usize = 9;

/// The parts of the normal form that belong to one pair.
struct Pair<'a> {
    list_name: &'a [u8],
    name: &'a [u8],
    whole: &'a [u8],
}

/// Where a name and its whole pair stand in the form without sorting.
type Place = (Range<usize>, Range<usize>);

/// Returns the form without sorting, and the place of each pair.
fn read(raw: &[u8], ignored: &[&str]) -> (Vec<u8>, Vec<Place>) {
    let (mut form, mut places) = (Vec::with_capacity(2 * raw.len()), Vec::new());
    for piece in raw.split(|byte| *byte == b'&').filter(|piece| !piece.is_empty()) {
        let (start, mut halves) = (form.len(), piece.splitn(2, |byte| *byte == b'='));
        let kind = write(halves.next().unwrap_or_default(), &mut form);
        let name = start + HEAD..form.len();
        if kind == DECODED && ignored.iter().any(|other| form.get(name.clone()) == Some(other.as_bytes())) {
            form.truncate(start);
            continue;
        }
        if let Some(value) = halves.next() {
            write(value, &mut form);
        } else {
            form.push(ABSENT);
        }
        places.push((name, start..form.len()));
    }
    (form, places)
}

/// Returns a name up to and including its first `[]`, or the whole name if it has none.
fn list_name(name: &[u8]) -> &[u8] {
    let end = name.windows(2).position(|two| two == b"[]").map_or(name.len(), |at| at + 2);
    name.split_at(end).0
}

/// Appends a name or a value, and returns its kind.
fn write(raw: &[u8], form: &mut Vec<u8>) -> u8 {
    let start = form.len();
    form.extend_from_slice(&[0; HEAD]);
    let kind = if decode(raw, form).is_some() {
        DECODED
    } else {
        form.truncate(start + HEAD);
        form.extend_from_slice(raw);
        AS_WRITTEN
    };
    let length = (form.len() - start - HEAD) as u64;
    if let Some([first, rest @ ..]) = form.get_mut(start..start + HEAD) {
        *first = kind;
        rest.copy_from_slice(&length.to_be_bytes());
    }
    kind
}

/// Appends the decoded bytes. Returns `None` if an escape is invalid.
fn decode(raw: &[u8], form: &mut Vec<u8>) -> Option<()> {
    let mut bytes = raw.iter().copied();
    while let Some(byte) = bytes.next() {
        form.push(match byte {
            b'+' => b' ',
            b'%' => hex(bytes.next()?)? << 4 | hex(bytes.next()?)?,
            plain => plain,
        });
    }
    Some(())
}

fn hex(digit: u8) -> Option<u8> {
    char::from(digit).to_digit(16).and_then(|value| u8::try_from(value).ok())
}
