//! The normal forms for fingerprints. Two spellings of one value get the same bytes, and two different values
//! never do.
//!
//! A fingerprint decides whether a retry gets the stored response or a refusal. If two spellings of a request
//! differ, a client gets a needless 422. If two different *values* were equal, a client would get the
//! response to another payment. So a normal form never loses information. Text without a definite value gets
//! no normal form, and the caller uses its exact bytes.

mod json;
mod pairs;

#[cfg(test)]
#[cfg(not(idem_schedules))]
mod tests;

pub(crate) use {
    json::canonical_json,
    pairs::{canonical_pairs, sorted_and_ordered_pairs},
};
