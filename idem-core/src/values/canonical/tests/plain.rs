//! Compares the normal forms with the plain code by which stored fingerprints were computed.

mod json;
mod pairs;

use idem_test_helpers::rounds;
use proptest::{prelude::*, strategy::ValueTree as _, test_runner::TestRunner};

use super::json_model::{self, choices};
use crate::values::canonical::{canonical_json, sorted_and_ordered_pairs};

/// Returns the same values in each run.
fn generated<S: Strategy>(strategy: S) -> impl Iterator<Item = S::Value> {
    let mut runner = TestRunner::deterministic();
    (0..rounds(2_000, 200_000)).map(move |_| strategy.new_tree(&mut runner).unwrap().current())
}

#[test]
fn json_has_the_same_form() {
    let valid = (json_model::json(), choices()).prop_map(|(value, mut choice)| value.spell(&mut choice));
    let repeats =
        r#"\{("(a|b|\\u0061|é|)":(0|-0\.0|10e-1|1E9223372036854775808|\{"b":1,"a":\[\]\}),){0,4}"c":1\}"#;
    let almost = r#"([\[\]{},:" \\]|\\u|dc|d8|[0-9]{1,4}|[-+.eE]|null|true|a|\n|é){0,12}"#;
    for raw in generated(prop_oneof![3 => valid, 1 => repeats, 1 => almost]) {
        assert_eq!(canonical_json(raw.as_bytes()), json::canonical_json(raw.as_bytes()), "{raw}");
    }
}

#[test]
fn pairs_have_the_same_forms() {
    for raw in generated(r"([ab&=+%é]|&|=|%61|%5B%5D|\[\]|\[a\]|%zz|&a=|&b\[\]){0,16}") {
        for ignored in [&[][..], &["a", "%zz"]] {
            let raw = raw.as_bytes();
            let plain = (pairs::canonical_pairs(raw, ignored), pairs::ordered_pairs(raw, ignored));
            assert_eq!(sorted_and_ordered_pairs(raw, ignored), plain, "{}", raw.escape_ascii());
        }
    }
}
