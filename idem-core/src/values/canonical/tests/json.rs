//! Tables of equal, different and refused documents.

use crate::values::canonical::{canonical_json, json::MAX_DEPTH};

fn form(raw: impl AsRef<[u8]>) -> String {
    let raw = raw.as_ref();
    let canonical = canonical_json(raw).unwrap_or_else(|| panic!("{}", raw.escape_ascii()));
    String::from_utf8(canonical).unwrap()
}

/// Asserts that every spelling has this canonical form, and that the form itself does not change.
#[track_caller]
fn assert_agree(canonical: &str, spellings: &[&str]) {
    for spelling in spellings {
        assert_eq!(form(spelling), canonical, "{spelling}");
    }
    assert_eq!(form(canonical), canonical);
}

#[track_caller]
fn assert_all_differ(values: &[&str]) {
    for (nth, one) in values.iter().enumerate() {
        for other in &values[nth + 1..] {
            assert_ne!(form(one), form(other), "{one} and {other}");
        }
    }
}

#[test]
fn order_space_and_escapes_do_not_matter() {
    assert_agree(
        r#"{"a":{"x":null,"y":[1,2e1]},"b":"Aé/"}"#,
        &[
            r#"{"a":{"x":null,"y":[1,20]},"b":"Aé/"}"#,
            r#"{"b":"\u0041\u00e9\/","a":{"y":[1.0,2E+1],"x":null}}"#,
            "\r\n{\t\"b\" : \"A\\u00E9/\" ,\n \"a\":{ \"y\":[ 1 , 0.2e2 ] , \"x\" : null } } \n",
        ],
    );
    assert_all_differ(&[
        "[1,2]",
        "[2,1]",
        "[[1],2]",
        "[[1,2]]",
        "[]",
        "{}",
        "null",
        "[null]",
        r#"{"":null}"#,
    ]);
    assert_all_differ(&["true", "false", "null", r#""true""#, r#""null""#, "0", r#""0""#, r#""""#]);
}

#[test]
fn numbers_agree_by_exact_value() {
    assert_agree("1", &["1", "1.0", "1e0", "10e-1", "1E+0", "0.1e1", "1.000e-0", "0.001e3", "1000e-3"]);
    assert_agree("-12e2", &["-1200", "-1.2e3", "-1200.00", "-0.12E4", "-12e+02"]);
    assert_agree("5e-1", &["0.5", "0.50", "5e-1", "50e-2", "0.05e1"]);
    assert_agree("3e-1", &["0.3", "0.30", "30E-2"]);
    assert_all_differ(&["0.1", "0.10000000000000001", "1", "-1", "10", "100", "1e-2", "1e1000", "1e-1000"]);
    assert_all_differ(&["0.3", "0.30000000000000004", "0.29999999999999999"]);
}

#[test]
fn large_integers_stay_apart() {
    assert_all_differ(&[
        r#"{"account":9007199254740991}"#,
        r#"{"account":9007199254740992}"#,
        r#"{"account":9007199254740993}"#,
        r#"{"account":9007199254740994}"#,
        r#"{"account":-9007199254740993}"#,
    ]);
    assert_all_differ(&["18446744073709551615", "18446744073709551616", "18446744073709551617"]);
}

#[test]
fn numbers_no_machine_type_holds() {
    let (one, other) = ("123456789012345678901234567890", "123456789012345678901234567891");
    assert_agree("12345678901234567890123456789e1", &[one, "123456789012345678901234567890.000"]);
    assert_all_differ(&[one, other]);
    assert_agree("1e400", &["1e400", "10e399", "0.1E+401", "100.0e00398"]);
    assert_agree("1e-400", &["1e-400", "0.001e-397"]);
    assert_all_differ(&["1e308", "1e309", "1e400", "1e401", "-1e400"]);
}

#[test]
fn what_has_no_certain_value_is_refused() {
    for body in [
        r#"{"a":1,"a":1}"#,
        r#"{"a":1,"b":2,"\u0061":3}"#,
        r#"[{"x":{"a":1,"b":0,"a":2}}]"#,
        r#""\ud800""#,
        r#""\udc00\ud800""#,
        r#"{"\ud83d":1}"#,
        "1e99999999999999999999",
        "[1,]",
        "{}{}",
        "01",
        "NaN",
        "\u{feff}1",
        "",
    ] {
        assert_eq!(canonical_json(body.as_bytes()), None, "{body}");
    }
    assert_eq!(canonical_json(b"\"\xff\""), None);
    assert_agree(r#"{"a":{"a":1},"b":{"a":1}}"#, &[r#"{"b":{"a":1},"a":{"a":1}}"#]);
}

#[test]
fn strings_are_not_normalised() {
    assert_all_differ(&[r#""A\u030a""#, r#""\u00c5""#, r#""\u212b""#, r#""A""#, r#""a""#, r#""A ""#]);
    assert_agree("\"A\u{30a}\"", &[r#""A\u030a""#, r#""\u0041\u030A""#]);
    assert_agree("\"\u{1f602}\"", &[r#""\ud83d\ude02""#, r#""\uD83D\uDE02""#, "\"\u{1f602}\""]);
    assert_all_differ(&[r#""\u0000""#, r#""""#, r#""\\u0000""#, r#""0""#]);
}

#[test]
fn each_character_has_one_escape() {
    assert_agree(
        r#""\"\\/\b\f\n\r\t\u0000\u001f""#,
        &[
            r#""\"\\\/\b\f\n\r\t\u0000\u001F""#,
            r#""\u0022\u005c\u002f\u0008\u000c\u000a\u000d\u0009\u0000\u001f""#,
        ],
    );
    assert_agree("\"\u{7f}\u{80}\u{2028}\u{feff}\"", &[r#""\u007f\u0080\u2028\ufeff""#]);
}

#[test]
fn minus_zero_is_zero() {
    assert_agree("0", &["0", "-0", "0.0", "-0.0", "0e5", "-0E-99", "0.000e+10"]);
}

#[test]
fn nesting_is_bounded() {
    let arrays = |depth: usize| ["[".repeat(depth), "]".repeat(depth)].concat();
    let objects = |depth: usize| [r#"{"a":"#.repeat(depth).as_str(), "1", &"}".repeat(depth)].concat();

    assert_eq!(form(arrays(MAX_DEPTH)), arrays(MAX_DEPTH));
    assert_eq!(form(objects(MAX_DEPTH)), objects(MAX_DEPTH));
    assert_eq!(canonical_json(arrays(MAX_DEPTH + 1).as_bytes()), None);
    assert_eq!(canonical_json(objects(MAX_DEPTH + 1).as_bytes()), None);
    assert_eq!(canonical_json(arrays(1 << 19).as_bytes()), None);

    // The limit is for the depth, not for the number of brackets.
    let wide = format!("[{}[]]", "[[]],".repeat(1000));
    assert_eq!(form(&wide), wide);
}

#[test]
fn the_deepest_body_fits_a_small_stack() {
    let deepest = [r#"[{"a":"#.repeat(MAX_DEPTH / 2).as_str(), "1", &"}]".repeat(MAX_DEPTH / 2)].concat();
    let small = std::thread::Builder::new().stack_size(256 * 1024);
    let same = small.spawn(move || form(&deepest) == deepest).unwrap();
    assert!(same.join().unwrap());
}
