//! Fuzzes the normal forms. Each must also keep the value of its input.

use serde_json::Value;

use super::*;

/// Makes the spellings of a number equal for `serde_json`.
fn with_floats(value: Value) -> Value {
    match value {
        Value::Number(number) => number.as_f64().into(),
        Value::Array(items) => items.into_iter().map(with_floats).collect(),
        Value::Object(members) => members.into_iter().map(|(name, it)| (name, with_floats(it))).collect(),
        Value::Null | Value::Bool(_) | Value::String(_) => value,
    }
}

fn counted<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let (length, after) = rest.split_first_chunk().expect("a length");
    let (piece, after) = after.split_at(usize::try_from(u64::from_be_bytes(*length)).expect("small"));
    *rest = after;
    piece
}

#[cfg(feature = "__test")]
#[test]
fn fuzz_json() {
    let deep = "[".repeat(127) + "{}" + &"]".repeat(127);
    let valid = [
        r#"{"amount": 1000, "items": [{"sku": "A", "gift": true}, null], "💶": {"\uffff": ""}}"#,
        r#"[-0.0, 1.50E+3, 12345678901234567890, 1e-7, "é\n\ud83d\udcb6\"", false]"#,
        &deep,
    ];
    idem_test_helpers::fuzz::run("JSON", &valid.map(str::as_bytes), |raw| {
        let Some(form) = canonical_json(raw) else { return false };
        let value = |json| serde_json::from_slice(json).ok().map(with_floats);
        assert_eq!(value(raw), value(&form));
        // The form of an exponent at the edge of 64 bits may be beyond it.
        assert!(canonical_json(&form).is_none_or(|again| again == form));
        let _ = Fingerprint::of("fuzz").legacy_request("", &[], Some("application/json"), raw).finish();
        true
    });
}

#[cfg(feature = "__test")]
#[test]
fn fuzz_forms() {
    let valid = ["sku=A&gift=on&sku=B", "item%5B%5D[sku]=x+y&item[][n]=%C3%A9&flag&empty=&bad=%zz"];
    idem_test_helpers::fuzz::run("forms", &valid.map(str::as_bytes), |raw| {
        let ((sorted, ordered), pieces) =
            (sorted_and_ordered_pairs(raw, &[]), raw.split(|byte| *byte == b'&'));
        let each: Vec<_> = pieces.flat_map(|piece| sorted_and_ordered_pairs(piece, &[]).0).collect();
        assert_eq!(sorted.len(), each.len());
        assert!(ordered.is_none_or(|ordered| ordered == each));
        let kind = Some("application/x-www-form-urlencoded");
        let _ = Fingerprint::of("fuzz").legacy_request("", &[], kind, raw).finish();
        !sorted.is_empty()
    });
}

#[cfg(feature = "__test")]
#[test]
fn fuzz_multipart() {
    let valid = [
        "multipart/form-data; boundary=xyz\n--xyz\r\nContent-Disposition: form-data; name=a\r\n\r\n1\r\n--xyz--\r\n",
        "multipart/mixed; a=b; Boundary=\"-\"\n---\r\n\r\none\r\n---\r\n\r\ntwo\r\n-----",
    ];
    idem_test_helpers::fuzz::run("multipart", &valid.map(str::as_bytes), |raw| {
        let Some(at) = raw.iter().position(|byte| *byte == b'\n') else { return false };
        let (kind, body) = (String::from_utf8_lossy(&raw[..at]), &raw[at + 1..]);
        let Some(form) = multipart_form(&kind, body) else { return false };
        // No sender may choose a boundary that stands in its content.
        if String::from_utf8_lossy(body).contains("another boundary") {
            return true;
        }
        let (mut rest, mut other) = (&form[..], b"--another boundary".to_vec());
        while !rest.is_empty() {
            let piece = counted(&mut rest);
            let (before, after) =
                if rest.is_empty() { ("--", "") } else { ("\r\n", "\r\n--another boundary") };
            other.extend([before.as_bytes(), piece, after.as_bytes()].concat());
        }
        assert_eq!(multipart_form("boundary=another boundary", &other), Some(form));
        true
    });
}
