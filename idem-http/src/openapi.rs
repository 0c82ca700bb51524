//! Describes the key and the library's responses in an OpenAPI document.

use std::{
    collections::BTreeMap,
    iter::successors,
    time::{Duration, SystemTime},
};

use idem_core::{error::Invalid, store::Key};
use serde_json::{Value, json};

use crate::{Idempotency, Rejection};

impl Idempotency {
    /// Adds the header of the key and the library's responses to one operation of an OpenAPI 3.0 or 3.1
    /// document. The document is JSON, so it may come from any generator or from a file.
    ///
    /// The additions refer to components, which are added too: the parameter `IdempotencyKey`
    /// (`OptionalIdempotencyKey` unless the header is [`required`](Self::required)), the schema
    /// `IdempotencyProblem`, the headers `IdempotentReplayed` and `IdempotencyRetryAfter`, and responses such
    /// as `Idempotency409`. Nothing that the document already has is replaced. For a resumable handler, call
    /// this method on `idem.required()`, or on `idem.optional()` if the route also serves requests [without a
    /// key](crate::Resumable::without_key).
    ///
    /// # Errors
    /// [`Invalid`] if the document has no such operation. It is then unchanged.
    pub fn describe(&self, document: &mut Value, method: &str, path: &str) -> Result<(), Invalid> {
        let method = method.to_ascii_lowercase();
        let missing = || Invalid::new("the method and the path", "those of an operation in the document");
        let item = document.get("paths").and_then(|paths| paths.get(path)).ok_or_else(missing)?;
        let before = item.get(&method).filter(|operation| operation.is_object()).ok_or_else(missing)?;
        let is_key = |it: &Value| {
            it["in"] == "header"
                && it["name"].as_str().is_some_and(|name| name.eq_ignore_ascii_case("idempotency-key"))
        };
        let has_key = [item, before]
            .into_iter()
            .filter_map(|it| it["parameters"].as_array())
            .flatten()
            .any(|it| is_key(resolved(document, it)));
        // In OpenAPI, the entry of a status replaces that of its range, such as `4XX`. So a new entry has to
        // repeat what the range says.
        let ranges = ["4XX", "5XX", "default"]
            .map(|range| Some(resolved(document, before.get("responses")?.get(range)?).clone()));
        let operation = document
            .get_mut("paths")
            .and_then(|paths| paths.get_mut(path)?.get_mut(&method))
            .ok_or_else(missing)?;
        let settings = &self.settings;
        let required = settings.required && settings.key.member.is_none();
        let parameter = if required { "IdempotencyKey" } else { "OptionalIdempotencyKey" };
        fill(operation, json!({ "parameters": [], "responses": {} }));
        if let Some(Value::Array(parameters)) = operation.get_mut("parameters").filter(|_| !has_key) {
            parameters.push(reference("parameters", parameter));
        }
        let (usual, mut named) = (responses(None), BTreeMap::new());
        if let Some(Value::Object(entries)) = operation.get_mut("responses") {
            let replay_header = json!({ "Idempotent-Replayed": reference("headers", "IdempotentReplayed") });
            for entry in entries.iter_mut().filter(|(name, _)| !name.starts_with("x-")).map(|(_, it)| it) {
                fill(entry, json!({ "headers": replay_header }));
            }
            for (status, response) in responses(settings.style.mismatch.map(|it| it.as_u16())) {
                let suffix = if usual.get(&status) == Some(&response) { "" } else { "Mismatch" };
                let name = format!("Idempotency{status}{suffix}");
                let [client, server, default] = &ranges;
                let range = if status < 500 { client } else { server }.as_ref().or(default.as_ref());
                let first =
                    range.map_or_else(|| reference("responses", &name), |range| within(range, &response));
                let entry = entries.entry(status.to_string()).or_insert(first);
                fill(entry, response.clone());
                fill(entry, json!({ "headers": replay_header }));
                named.insert(name, response);
            }
        }
        let key = json!({
            "name": "Idempotency-Key", "in": "header", "required": required,
            "description": "A new key, such as a UUID, for each operation, and the same key for its retries.",
            "schema": { "type": "string", "minLength": 1, "maxLength": Key::MAX },
        });
        fill(document, json!({ "components": { "parameters": { parameter: key }, "responses": named } }));
        fill(document, json!({ "components": shared() }));
        Ok(())
    }
}

/// Adds the members of `more` that `target` lacks. A `$ref` is left alone, because it may have no other
/// members.
fn fill(target: &mut Value, more: Value) {
    let (Value::Object(target), Value::Object(more)) = (target, more) else { return };
    if target.contains_key("$ref") || more.contains_key("$ref") {
        return;
    }
    for (name, value) in more {
        match target.get_mut(&name) {
            Some(there) => fill(there, value),
            None => drop(target.insert(name, value)),
        }
    }
}

/// Follows references within the document.
fn resolved<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    let target = |it: &&Value| {
        let pointer = it["$ref"].as_str()?.strip_prefix('#')?;
        document.pointer(&percent_encoding::percent_decode_str(pointer).decode_utf8().ok()?)
    };
    // The limit ends a circle of references.
    successors(Some(value), target).take(32).last().unwrap_or(value)
}

/// Returns the entry of a status range, with our description after its own. An entry that is in another file
/// stays a reference.
fn within(range: &Value, ours: &Value) -> Value {
    let mut both = range.clone();
    if let (Some(Value::String(own)), Some(more)) =
        (both.get_mut("description"), ours["description"].as_str())
    {
        own.extend(["\n\n", more]);
    }
    both
}

fn reference(kind: &str, name: &str) -> Value {
    json!({ "$ref": format!("#/components/{kind}/{name}") })
}

fn shared() -> Value {
    let text = json!({ "type": "string" });
    json!({
        "schemas": { "IdempotencyProblem": {
            "type": "object", "description": "A problem document (RFC 9457).",
            "required": ["type", "title", "status"],
            "properties": {
                "type": text, "title": text, "status": { "type": "integer" }, "detail": text,
                "original_status": { "type": "integer" },
                "message": text,
                "error": { "type": "object", "properties": { "type": text, "code": text, "message": text } },
            },
        } },
        "headers": {
            "IdempotentReplayed": {
                "description": "false on the first response, true on a replay. A response without it is not final.",
                "schema": { "type": "boolean" },
            },
            "IdempotencyRetryAfter": {
                "description": "The seconds to wait before a retry with the same key.",
                "schema": { "type": "integer", "minimum": 1 },
            },
        },
    })
}

fn responses(mismatch: Option<u16>) -> BTreeMap<u16, Value> {
    let rejections = [
        Rejection::MissingKey,
        Rejection::MalformedKey(Invalid::new("key", "valid")),
        Rejection::IncompleteBody,
        Rejection::BodyTooLarge { limit: None },
        Rejection::EarlyData,
        Rejection::InProgress { retry_after: Duration::ZERO },
        Rejection::InDoubt { since: SystemTime::UNIX_EPOCH },
        Rejection::Mismatch,
        Rejection::StoreUnavailable,
        Rejection::NotDone,
        Rejection::EffectNotDone,
        Rejection::RolledBack,
        Rejection::OutcomeUnknown,
        Rejection::HandlerPanicked,
        Rejection::Corrupt,
        Rejection::Misconfigured("".into()),
    ];
    let status =
        |it: &Rejection| mismatch.filter(|_| *it == Rejection::Mismatch).unwrap_or(it.status().as_u16());
    let mut types = BTreeMap::<u16, Vec<String>>::new();
    let others = [(409, "response-not-kept"), (409, "expired"), (410, "cancelled"), (500, "internal-error")];
    for (status, name) in rejections.iter().map(|it| (status(it), it.name())).chain(others) {
        types.entry(status).or_default().push(format!("`urn:idem:problem:{name}`"));
    }
    let response = |(status, types): (u16, Vec<String>)| {
        let mut response = json!({
            "description": format!("A problem of the type {}.", types.join(" or ")),
            "content": { "application/problem+json": { "schema": reference("schemas", "IdempotencyProblem") } },
        });
        if matches!(status, 409 | 503) {
            let wait = reference("headers", "IdempotencyRetryAfter");
            fill(&mut response, json!({ "headers": { "Retry-After": wait } }));
        }
        (status, response)
    };
    types.into_iter().map(response).collect()
}
