//! Tests of the spellings of a key, as a table and with random values.

use http::HeaderValue;
use proptest::prelude::*;

use super::*;

fn read(is_raw: bool, lines: &[&[u8]]) -> Result<Option<String>, Invalid> {
    let mut headers = HeaderMap::new();
    for line in lines {
        headers.append(IDEMPOTENCY_KEY, HeaderValue::from_bytes(line).expect("a header value"));
    }
    let key = KeyHeader { is_raw, ..KeyHeader::default() }.read(&headers)?;
    Ok(key.map(|key| key.as_str().to_owned()))
}

/// A header value, the key that is read from it, and the key if keys are raw. `None` means 400.
const ROWS: &[(&[u8], Option<&str>, Option<&str>)] = &[
    (br#""8e03978e-40d5-43e8""#, Some("8e03978e-40d5-43e8"), Some(r#""8e03978e-40d5-43e8""#)),
    (b"8e03978e-40d5-43e8", Some("8e03978e-40d5-43e8"), Some("8e03978e-40d5-43e8")),
    (b"abc+/=", Some("abc+/="), Some("abc+/=")),
    (br#""a b""#, Some("a b"), Some(r#""a b""#)),
    (b" order 42 ", Some("order 42"), Some("order 42")),
    (br#""a\"b\\c""#, Some(r#"a"b\c"#), Some(r#""a\"b\\c""#)),
    (br#""a\x""#, None, Some(r#""a\x""#)),
    (br#""abc"#, None, Some(r#""abc"#)),
    (br#"abc""#, None, Some(r#"abc""#)),
    (b"'abc'", None, Some("'abc'")),
    (br#""""#, None, Some(r#""""#)),
    (b"", None, None),
    (b"   ", None, None),
    (br#""a";v=1"#, Some("a"), Some(r#""a";v=1"#)),
    (br#""a";V"#, None, Some(r#""a";V"#)),
    (br#"  "a"  "#, Some("a"), Some(r#""a""#)),
    (br#""a" x"#, None, Some(r#""a" x"#)),
    (br#""a", "b""#, None, Some(r#""a", "b""#)),
    (b"a,b", None, Some("a,b")),
    (b"a;b", None, Some("a;b")),
    (b"a\\b", None, Some("a\\b")),
    (b":aGVsbG8=:", Some(":aGVsbG8=:"), Some(":aGVsbG8=:")),
    (b"?1", None, Some("?1")),
    (b"@1659578233", Some("@1659578233"), Some("@1659578233")),
    (b"\"f\xc3\xbc\"", None, None),
    (b"f\xfc", None, None),
    (br#"%"f%c3%bc""#, None, Some(r#"%"f%c3%bc""#)),
    (b"a\tb", None, None),
    (b"\t\"a\"", None, None),
];

#[test]
fn each_spelling_is_read_as_the_table_says() {
    for (value, usual, raw) in ROWS {
        for (is_raw, expected) in [(false, usual), (true, raw)] {
            let key = read(is_raw, &[value]).ok().map(|key| key.expect("a line"));
            assert_eq!(key.as_deref(), *expected, "raw: {is_raw}, {}", value.escape_ascii());
        }
    }
}

#[test]
fn two_lines_are_malformed_even_if_they_agree() {
    let error = read(false, &[b"\"a\"", b"\"a\""]).expect_err("two lines");
    assert_eq!(error.to_string(), "key must be sent in one header line; seen=2");
    let mut headers = HeaderMap::new();
    headers.insert(IDEMPOTENCY_KEY, HeaderValue::from_static("a"));
    headers.insert("paypal-request-id", HeaderValue::from_static("a"));
    let mut aliased = KeyHeader::default();
    aliased.names.push(HeaderName::from_static("paypal-request-id"));
    assert!(aliased.read(&headers).is_err(), "keys under two names count as two lines");
    headers.remove(IDEMPOTENCY_KEY);
    assert!(aliased.read(&headers).expect("one line").is_some());
}

#[test]
fn a_key_has_at_most_255_decoded_characters() {
    let escaped = |length: usize| format!("\"{}\"", "\\\"".repeat(length));
    assert!(read(false, &[escaped(255).as_bytes()]).is_ok(), "the limit is for the decoded key");
    let error = read(false, &[escaped(256).as_bytes()]).expect_err("too long");
    assert_eq!(error.to_string(), "key must be 1 to 255 characters; seen=256");
}

#[test]
fn an_error_says_what_is_allowed_and_not_what_was_sent() {
    let error = read(false, &[b"\"secret-key"]).expect_err("no closing quote");
    assert!(error.to_string().contains("quoted string"), "{error}");
    assert!(!error.to_string().contains("secret"), "{error}");
}

#[test]
fn a_placeholder_is_no_key() {
    for placeholder in [
        "undefined",
        "null",
        "None",
        "nil",
        "NaN",
        "true",
        "FALSE",
        "string",
        "[object Object]",
        "order-undefined",
        "{{$guid}}",
        "order-{{id}}",
        "${uuid}",
        "$(uuidgen)",
        "function randomUUID() { [native code] }",
        "()=>crypto.randomUUID()",
        "order-%!s(MISSING)",
        "<your key>",
        "<uuid-v4>",
        "<function uuid4 at 0x7f1234567890>",
        "() => v4()",
        "order => order.id",
        "00000000-0000-0000-0000-000000000000",
        "00000000000000000000000000000000",
        "{00000000-0000-0000-0000-000000000000}",
    ] {
        for value in [placeholder.to_owned(), format!("\"{placeholder}\"")] {
            for is_raw in [false, true] {
                let error = read(is_raw, &[value.as_bytes()]).expect_err(&value);
                assert!(error.to_string().contains("placeholder"), "{error}");
            }
        }
    }
    for key in ["nullable", "order-none-7", "0", "00000000-0000-0000-0000-000000000001", "{8e03978e}", "a<b>"]
    {
        assert!(read(false, &[key.as_bytes()]).is_ok(), "{key}");
    }
}

proptest! {
    #[test]
    fn quoted_and_bare_are_the_same_key(text in "[A-Za-z0-9_.~:/+=@!#%&*^|()-]([A-Za-z0-9 _.~:/+=@!#%&*^|()-]{0,40}[A-Za-z0-9])?") {
        let quoted = read(false, &[format!("\"{text}\"").as_bytes()]);
        prop_assert_eq!(quoted, read(false, &[text.as_bytes()]));
    }

    #[test]
    fn no_value_makes_it_panic(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
        if HeaderValue::from_bytes(&bytes).is_ok() {
            let _ = (read(false, &[&bytes]), read(true, &[&bytes]));
        }
        let _ = KeyHeader { member: Some("k".to_owned()), ..KeyHeader::default() }.read_body(&HeaderMap::new(), &bytes);
    }
}

#[cfg(feature = "__test")]
#[test]
fn fuzz_keys() {
    let valid =
        [r#""a\"b";v=1"#, "<1@example.com>", r#"{"a":{"b":[1]},"key":"order 1"}"#, "a%5Bb%5D=1&key=order+2"];
    let place = KeyHeader { member: Some("key".to_owned()), ..KeyHeader::default() };
    idem_test_helpers::fuzz::run("keys", &valid.map(str::as_bytes), |bytes| {
        let in_body = place.read_body(&HeaderMap::new(), bytes);
        let is_named = bytes.windows(7).any(|piece| piece == br#","key":"#);
        assert!(!is_named || in_body != Ok(None), "it would run unprotected");
        let in_header = HeaderValue::from_bytes(bytes).is_ok() && read(false, &[bytes]).is_ok();
        in_header || matches!(in_body, Ok(Some(_)))
    });
}
