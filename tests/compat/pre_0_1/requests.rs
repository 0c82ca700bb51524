//! The requests that 7dc7878 got, and that the tests send again.

use axum::{
    Router,
    body::{Body, to_bytes},
    http::Request,
};
use tower::ServiceExt as _;

/// Key, path, content type and body.
pub(crate) type Sample = (&'static str, &'static str, &'static str, &'static str);

const JSON: &str = "application/json";
const FORM: &str = "application/x-www-form-urlencoded";

/// Answered, with the same fingerprint today.
pub(crate) const ANSWERED: [Sample; 6] = [
    ("json", "/charges?b=2&a=%31", JSON, r#"{"z": [1.50, -0, 1E3, null], "a": "Zo\u00eb\n\u001f\u007f/"}"#),
    ("form", "/charges", FORM, "b=x+y&a=1&a=0&tag[]=2&tag[]=1&flag"),
    (r#""quoted \"key\"""#, "/charges", "text/plain", "text"),
    ("no-json", "/charges", JSON, r#"{"a":1,"a":2}"#),
    ("peppered", "/v1/peppered?trace=1", JSON, "1"),
    ("plain", "/plain", JSON, "2"),
];

/// Answered, with another fingerprint today.
pub(crate) const OTHER_RULES: [Sample; 5] = [
    ("multipart", "/charges", "multipart/form-data; boundary=x", "--x\r\n\r\nfile\r\n--x--"),
    ("json-as-form", "/charges", FORM, r#"{"a":"1+1"}"#),
    ("list", "/charges", FORM, "item[][sku]=a&item[][price]=1"),
    ("escape", "/charges?%zz=1&a=2", JSON, "3"),
    ("utf-16", "/charges", JSON, r#"[{"a":{"\ufb33":10,"\ud83d\ude02":[{}]}}]"#),
];

/// Interrupted at the point that the key names.
pub(crate) const INTERRUPTED: [Sample; 4] = [
    ("in-call", "/charges", JSON, "4"),
    ("in-call-list", "/charges", FORM, "item[][sku]=b&item[][price]=2"),
    ("before-call", "/charges", JSON, "5"),
    ("after-call", "/charges", JSON, "6"),
];

/// Interrupted in a call that must not be repeated.
pub(crate) const IN_DOUBT: [Sample; 2] =
    [("payout", "/payouts", JSON, "7"), ("lost", "/plain", JSON, "lost")];

/// Returns the status, the header `Location` and the body.
pub(crate) async fn send(app: &Router, (key, path, content_type, body): Sample) -> (u16, String, String) {
    let request = Request::post(path).header("idempotency-key", key).header("content-type", content_type);
    let answer = app.clone().oneshot(request.body(Body::from(body)).unwrap()).await.unwrap();
    let (head, body) = answer.into_parts();
    let location = head.headers.get("location").map_or("", |value| value.to_str().unwrap());
    let body = String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap();
    (head.status.as_u16(), location.to_owned(), body)
}
