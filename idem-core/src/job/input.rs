//! Reads an input that another process, and perhaps another release, has stored.

use std::any::type_name;

use serde::de::DeserializeOwned;
use serde_json::Value;
use tracing::warn;

use super::Job;
use crate::store::JOB;

const DROPS: &str = "the stored input of a job has members that this code drops, so it may do something else than a \
    newer release has asked for; give the input `#[serde(deny_unknown_fields)]`";

impl<I: DeserializeOwned, O> Job<I, O> {
    /// Returns the input, or why it does not decode. That text quotes nothing of it.
    pub(super) fn read_input(&self, json: &[u8]) -> Result<I, String> {
        let input = serde_json::from_slice(json).map_err(|error| unreadable::<I>(&self.name, &error))?;
        if let Ok(stored) = serde_json::from_slice(json)
            && (self.encode)(&input).is_ok_and(|read| drops(&stored, &read))
        {
            warn!(job = &*self.name, "{DROPS}");
        }
        Ok(input)
    }
}

fn unreadable<I>(scope: &str, error: &serde_json::Error) -> String {
    // Other errors of serde may quote the input.
    let text = Some(error.to_string()).filter(|text| text.starts_with("missing field"));
    format!(
        "the stored input of the job `{}` does not decode as `{}`: {}; deploy a type that also reads this form",
        scope.trim_start_matches(JOB),
        type_name::<I>(),
        text.unwrap_or_else(|| format!("at column {}", error.column()))
    )
}

/// Returns whether a member of `stored` is missing in what was read from it.
fn drops(stored: &Value, read: &Value) -> bool {
    match (stored, read) {
        (Value::Object(stored), Value::Object(read)) => {
            stored.iter().any(|(name, it)| read.get(name).map_or(!it.is_null(), |read| drops(it, read)))
        }
        (Value::Array(stored), Value::Array(read)) => {
            stored.iter().zip(read).any(|(it, read)| drops(it, read))
        }
        _ => false,
    }
}
