//! The fingerprint rules of idem 7dc7878, where they differ from the current rules. Fingerprints by both
//! rules have the same version byte.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use super::{FingerprintBuilder, Tag};
use crate::values::canonical::{canonical_json, canonical_pairs};

impl FingerprintBuilder {
    /// Adds a query and a body as [`query_ignoring`](Self::query_ignoring) and [`content`](Self::content) did
    /// before release 0.1.0.
    ///
    /// Use it only to [accept](crate::fingerprint::Fingerprints::accept) the records from that time while
    /// they exist. Its rules take some different requests for the same, such as two orders of the pairs of
    /// `item[][sku]` and `item[][gift]`.
    pub fn legacy_request(
        self,
        query: &str,
        ignored: &[&str],
        content_type: Option<&str>,
        body: &[u8],
    ) -> Self {
        let media_type = content_type.and_then(|full| full.split(';').next()).unwrap_or_default();
        let media_type = media_type.trim().to_ascii_lowercase();
        let head = self
            .part(Tag::Query, &pairs(query.as_bytes(), ignored))
            .part(Tag::ContentType, media_type.as_bytes());
        if media_type == "application/x-www-form-urlencoded" {
            return head.part(Tag::Form, &pairs(body, &[]));
        }
        if (media_type == "application/json" || media_type.ends_with("+json"))
            && let Some(json) =
                canonical_json(body).and_then(|json| in_utf16_order(str::from_utf8(&json).ok()?))
        {
            return head.part(Tag::Json, json.as_bytes());
        }
        head.body(body)
    }
}

/// Returns the legacy form of pairs, which sorts them by the kind of their name, and then by the whole name.
fn pairs(raw: &[u8], ignored: &[&str]) -> Vec<u8> {
    fn name(pair: &[u8]) -> Option<(&u8, &[u8])> {
        let (kind, rest) = pair.split_first()?;
        let (length, rest) = rest.split_first_chunk()?;
        Some((kind, rest.get(..usize::try_from(u64::from_be_bytes(*length)).ok()?)?))
    }
    let mut pairs: Vec<_> =
        raw.split(|byte| *byte == b'&').map(|pair| canonical_pairs(pair, ignored)).collect();
    pairs.sort_by(|one, other| name(one).cmp(&name(other)));
    pairs.concat()
}

/// Sorts the members of canonical JSON, whose depth is bounded, by UTF-16 code units.
fn in_utf16_order(json: &str) -> Option<String> {
    // Only surrogate pairs make a difference.
    if json.starts_with('"') || json.chars().all(|it| it.len_utf16() == 1) {
        return Some(json.to_owned());
    }
    if json.starts_with('[') {
        let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
        let items: Option<Vec<_>> = items.iter().map(|item| in_utf16_order(item.get())).collect();
        return Some(format!("[{}]", items?.join(",")));
    }
    let mut members = Vec::from_iter(serde_json::from_str::<BTreeMap<String, &RawValue>>(json).ok()?);
    members.sort_by(|(one, _), (other, _)| one.encode_utf16().cmp(other.encode_utf16()));
    let members = members.iter().map(|(name, value)| {
        Some(format!("{}:{}", serde_json::to_string(name).ok()?, in_utf16_order(value.get())?))
    });
    Some(format!("{{{}}}", members.collect::<Option<Vec<_>>>()?.join(",")))
}
