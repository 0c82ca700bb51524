//! Computes the fingerprints of a request, by the default rule or by the route's own.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use http::{HeaderName, header, request::Parts};
use idem_core::{
    Fingerprint,
    fingerprint::{FingerprintBuilder, Fingerprints},
};

/// A route's own fingerprint rule, which gets the head and the body of the request.
pub(crate) type Custom = Arc<dyn Fn(&Parts, &Bytes) -> Fingerprints + Send + Sync>;

#[derive(Clone, Default)]
pub(crate) struct FingerprintRule {
    pub(crate) custom: Option<Custom>,
    pub(crate) ignored_query: Vec<String>,
    /// The headers whose values are part of the fingerprint.
    pub(crate) headers: Vec<HeaderName>,
    pub(crate) pepper: Option<Vec<u8>>,
    pub(crate) is_revised: bool,
    /// The other peppers and rules with which an existing record may have been written. Each pepper is tried
    /// with each rule, so the order of the settings does not matter.
    pub(crate) other_peppers: Vec<Vec<u8>>,
    pub(crate) other_rules: Vec<Self>,
}

impl FingerprintRule {
    /// Returns the fingerprint for a new record, and all fingerprints that an existing record of this request
    /// may have.
    pub(crate) fn of(&self, parts: &Parts, body: &Bytes) -> Fingerprints {
        let others = self.other_rules.iter().map(|rule| self.under(rule, parts, body));
        others.fold(self.under(self, parts, body), |all, more| more.iter().fold(all, Fingerprints::accept))
    }

    /// Applies one rule with each pepper of `self`, and also without a pepper, for records from before the
    /// first pepper was set.
    fn under(&self, rule: &Self, parts: &Parts, body: &Bytes) -> Fingerprints {
        if let Some(custom) = &rule.custom {
            return custom(parts, body);
        }
        let with = |pepper: Option<&Vec<u8>>| match pepper {
            Some(pepper) => rule.content(parts, body).pepper(pepper).finish(),
            None => rule.content(parts, body).finish(),
        };
        let current = self.pepper.as_ref();
        let others = self.other_peppers.iter().map(Some).chain([None]).filter(|other| *other != current);
        others.fold(with(current), |all, pepper| with(pepper).iter().fold(all, Fingerprints::accept))
    }

    /// Collects the method, path, normalised query, configured headers, content type and canonical body.
    fn content(&self, parts: &Parts, body: &Bytes) -> FingerprintBuilder {
        let ignored: Vec<&str> = self.ignored_query.iter().map(String::as_str).collect();
        let content_type = parts.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let request = Fingerprint::of("http")
            .field("method", parts.method.as_str())
            .field("path", original_path(parts))
            .query_ignoring(parts.uri.query().unwrap_or_default(), &ignored)
            .content(content_type, body);
        let request = if self.is_revised { request.revised() } else { request };
        let lines = self
            .headers
            .iter()
            .flat_map(|name| parts.headers.get_all(name).iter().map(move |value| (name, value)));
        lines.fold(request, |request, (name, value)| request.field(&format!("header {name}"), value))
    }
}

/// Shows which settings are used, but not the pepper.
impl fmt::Debug for FingerprintRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FingerprintRule")
            .field("custom", &self.custom.is_some())
            .field("ignored_query", &self.ignored_query)
            .field("headers", &self.headers)
            .field("peppered", &self.pepper.is_some())
            .field("is_revised", &self.is_revised)
            .field("other_peppers", &self.other_peppers.len())
            .field("other_rules", &self.other_rules)
            .finish()
    }
}

/// Returns the path that the client sent. Inside axum's `nest`, `/v1/charges` and `/v2/charges` both appear
/// as `/charges`.
///
/// A handler may send another request with the extensions of its own request. The new request's path is then
/// not the end of `OriginalUri`, so `OriginalUri` is ignored.
pub(crate) fn original_path(parts: &Parts) -> &str {
    #[cfg(feature = "axum")]
    if let Some(axum::extract::OriginalUri(uri)) = parts.extensions.get()
        && (parts.uri.path() == "/" || uri.path().ends_with(parts.uri.path()))
    {
        return uri.path();
    }
    parts.uri.path()
}
