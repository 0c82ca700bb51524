//! Reads a value that another release may have stored, and returns an error if this code would ignore a part
//! of it.
//!
//! Suppose a new release adds the member `discount` to the input of a job, and queues such a job. During the
//! deploy, a process of the old release picks it up. serde would skip `discount` in silence, and the old code
//! would charge the full price. So `read` returns `Unread::NewMember`, and the job waits for a release that
//! reads the member.
//!
//! To find such a member, `read` encodes the value again, and looks for what has not come back. That may also
//! be an alias, or a member that is read and never written. So a member counts as *ignored* only if nonsense
//! in its place changes nothing. `serde_ignored` would miss the members of flattened and tagged types.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
};

use serde::{Serialize, de::DeserializeOwned};
use serde_json::value::RawValue;

use super::is_same_json;

const NONSENSE: &str = r#"[[{"":[]}]]"#;
/// How many bytes all probes of one value may read together. Only a long list or map under an alias needs more.
const PROBED_BYTES: usize = 8 << 20;
/// The number of probes that even the largest value gets.
const LEAST_PROBES: usize = 16;
/// `serde_json` decodes no deeper member.
const MAX_DEPTH: usize = 128;

/// What to do about [`Unread::NewMember`].
pub(crate) const KEEP_MEMBER: &str = "so it waits for a release that reads it. To retire a member, keep it with \
    `#[serde(default, skip_serializing)]`. Keep one that holds any JSON as a plain `Option<Value>`";

/// Why this code must not use a stored value.
pub(crate) enum Unread {
    Undecodable(serde_json::Error),
    /// It has a member that is not null, and that this code would ignore.
    NewMember,
}

pub(crate) fn read<T: Serialize + DeserializeOwned>(stored: &str) -> Result<T, Unread> {
    let value = serde_json::from_str(stored).map_err(Unread::Undecodable)?;
    let known = serde_json::to_string(&value).map_err(Unread::Undecodable)?;
    let rewrite = |json: &str| serde_json::to_string(&serde_json::from_str::<T>(json).ok()?).ok();
    if stored != known && has_ignored_member(stored, &known, rewrite) {
        Err(Unread::NewMember)
    } else {
        Ok(value)
    }
}

/// `known` is `stored` after `rewrite`, which decodes a text and encodes it again.
fn has_ignored_member(stored: &str, known: &str, rewrite: fn(&str) -> Option<String>) -> bool {
    let mut suspects = Suspects::new();
    find_suspects(vec![Stored { json: stored, member: None }], vec![known], (0, ""), &mut suspects);
    // Each name gets its first probe before any gets a second, so a long list hides no other member.
    let mut ranked: Vec<_> = suspects.into_values().flat_map(|same| same.into_iter().enumerate()).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    let probes = LEAST_PROBES.max(PROBED_BYTES / stored.len());
    // A default such as the present time makes each decoding differ, so then it only counts that a probe decodes.
    let is_known = |json: &str| is_same_json(known, json);
    let varies = || rewrite(stored).is_none_or(|again| !is_known(&again));
    ranked.into_iter().take(probes).filter_map(|(_, member)| stored.substr_range(member)).any(|place| {
        let mut changed = stored.to_owned();
        changed.replace_range(Range::from(place), NONSENSE);
        rewrite(&changed).is_some_and(|again| is_known(&again) || varies())
    })
}

/// A part of the stored text.
#[derive(Clone, Copy)]
struct Stored<'a> {
    json: &'a str,
    /// The value of the innermost member that has this part.
    member: Option<&'a str>,
}

/// The values of the members that may be ignored, by their depth and name.
type Suspects<'a> = BTreeMap<(usize, String), Vec<&'a str>>;

/// Compares all values at one path, whatever their positions, since a set comes back in another order. A member is
/// a suspect if it has a number, a text or an empty value that did not come back.
fn find_suspects<'a>(
    stored: Vec<Stored<'a>>,
    known: Vec<&str>,
    (depth, name): (usize, &str),
    suspects: &mut Suspects<'a>,
) {
    let mut surplus = HashMap::<&str, isize>::new();
    for (json, count) in stored.iter().map(|it| (it.json, 1)).chain(known.iter().map(|json| (*json, -1))) {
        *surplus.entry(json).or_default() += count;
    }
    let surplus_of = |json: &str| surplus.get(json).copied().unwrap_or_default();

    let mut below = BTreeMap::<Option<String>, (Vec<Stored<'a>>, Vec<&str>)>::new();
    for part in stored.into_iter().filter(|it| surplus_of(it.json) != 0) {
        let children = if depth < MAX_DEPTH { children(part.json) } else { Vec::new() };
        if children.is_empty() && surplus_of(part.json) > 0 {
            suspects.entry((depth, name.to_owned())).or_default().extend(part.member);
        }
        for (name, json) in children {
            let member = if name.is_some() { Some(json) } else { part.member };
            below.entry(name).or_default().0.push(Stored { json, member });
        }
    }
    for (name, json) in known.into_iter().filter(|json| surplus_of(json) != 0).flat_map(children) {
        below.entry(name).or_default().1.push(json);
    }
    for (child, (stored, known)) in below {
        if !stored.is_empty() {
            find_suspects(stored, known, (depth + 1, child.as_deref().unwrap_or(name)), suspects);
        }
    }
}

/// Returns the members of an object with their names, or the items of an array, unless they are null.
fn children(json: &str) -> Vec<(Option<String>, &str)> {
    let mut children: Vec<(_, &RawValue)> = match json.trim_start().chars().next() {
        Some('{') => {
            let members: BTreeMap<String, _> = serde_json::from_str(json).unwrap_or_default();
            members.into_iter().map(|(name, member)| (Some(name), member)).collect()
        }
        Some('[') => {
            let items: Vec<_> = serde_json::from_str(json).unwrap_or_default();
            items.into_iter().map(|item| (None, item)).collect()
        }
        _ => Vec::new(),
    };
    children.retain(|(_, child)| child.get() != "null");
    children.into_iter().map(|(name, child)| (name, child.get())).collect()
}
