//! Faults of a store that does not keep bytes exactly.

use std::collections::BTreeMap;

use idem_core::{
    Fingerprint, StoredResponse,
    store::{RecoveryPoint, StoredRequest},
};
use serde_json::Value;

use crate::defect::Defect;

/// The answer as the store keeps it.
pub(crate) fn response(wrong: Option<Defect>, response: &StoredResponse) -> StoredResponse {
    let mut status = response.status();
    let mut body = response.body().clone();
    let mut headers = response.headers().to_vec();
    match wrong {
        Some(Defect::StatusForgotten) => status = 200,
        Some(Defect::BodyAsText) => body = as_text(&body).into(),
        Some(Defect::BodyAsJsonb) => body = as_jsonb(&body).map_or(body, Into::into),
        Some(Defect::BodyCut) => body.truncate(65_535),
        Some(Defect::BodyNullIfEmpty) if body.is_empty() => body = "null".into(),
        Some(Defect::HeadersInMap) => {
            headers = headers.into_iter().collect::<BTreeMap<_, _>>().into_iter().collect();
        }
        Some(Defect::HeadersAsText) => {
            headers = headers.into_iter().map(|(name, value)| (name, as_text(&value).into())).collect();
        }
        _ => return response.clone(),
    }
    headers
        .into_iter()
        .fold(StoredResponse::new(status, body).expect("a valid status"), |response, (name, value)| {
            response.header(name, value)
        })
}

pub(crate) fn point_as_text(point: &RecoveryPoint) -> RecoveryPoint {
    RecoveryPoint::new(point.checkpoint(), point.name(), as_text(point.data())).expect("a valid point")
}

/// The captured request as the store keeps it.
pub(crate) fn request(wrong: Option<Defect>, request: &StoredRequest) -> StoredRequest {
    let (route, data) = (request.route(), request.data().clone());
    let kept = match wrong {
        Some(Defect::RequestAsText) => StoredRequest::new(route, as_text(&data)),
        Some(Defect::RequestWithoutRoute) => StoredRequest::new("route", data),
        _ => return request.clone(),
    };
    // The text may be longer than the original bytes.
    kept.unwrap_or_else(|_| request.clone())
}

/// The first 16 bytes of the digest.
pub(crate) fn halved(fingerprint: Fingerprint) -> Fingerprint {
    let mut bytes = fingerprint.to_bytes();
    bytes[17..].fill(0);
    Fingerprint::from_bytes(bytes)
}

fn as_text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The text that Postgres makes of a `jsonb`. `None` for what that type refuses, which includes an escaped NUL.
fn as_jsonb(bytes: &[u8]) -> Option<String> {
    fn text(value: &Value) -> String {
        match value {
            Value::Object(members) => {
                let mut members: Vec<_> = members.iter().collect();
                members.sort_by_key(|&(name, _)| (name.len(), name));
                let member =
                    |&(name, value): &(&String, _)| format!("{}: {}", Value::from(&**name), text(value));
                format!("{{{}}}", members.iter().map(member).collect::<Vec<_>>().join(", "))
            }
            Value::Array(items) => format!("[{}]", items.iter().map(text).collect::<Vec<_>>().join(", ")),
            other => other.to_string(),
        }
    }
    let value = serde_json::from_slice(bytes).ok()?;
    (!as_text(bytes).contains("\\u0000")).then(|| text(&value))
}
