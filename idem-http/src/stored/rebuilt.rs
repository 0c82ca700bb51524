//! The request that a worker has rebuilt, and its comparison with what is known of the client's.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, header::CONTENT_LENGTH, request::Parts,
};
use idem_core::Scope;

use crate::{
    idempotency::Settings,
    stored::captured::{FINGERPRINT, WRAPPER, hex},
};

const OTHER_SCOPE: &str = "the worker ran nothing, because the stored request gives another scope than the \
    client's; make `restore` rebuild what the scope reads, or let the client retry";
const OTHER_FINGERPRINT: &str = "the worker ran nothing, because the stored request gives another \
    fingerprint than the client's; the rule has changed, or reads something that is not stored; let the \
    client retry";

/// The stored request, as it was before the application's layers got it.
pub(crate) struct Rebuilt {
    pub(crate) method: Method,
    uri: Uri,
    headers: HeaderMap,
    pub(crate) body: Bytes,
    /// The client's fingerprint, if it may rest on more than was stored.
    fingerprint: Option<HeaderValue>,
}

impl Rebuilt {
    pub(crate) fn take_from(request: &mut Request<Bytes>) -> Self {
        let headers = request.headers_mut();
        headers.remove(WRAPPER);
        Self {
            fingerprint: headers.remove(FINGERPRINT),
            headers: headers.clone(),
            method: request.method().clone(),
            uri: request.uri().clone(),
            body: request.body().clone(),
        }
    }

    /// Takes back what layers have changed in the head, and names one such change. Extensions and
    /// added headers stay.
    pub(crate) fn undo_changes(&self, parts: &mut Parts) -> Option<String> {
        let mut headers = self.headers.clone();
        for (name, value) in &parts.headers {
            if name == CONTENT_LENGTH {
                headers.insert(name, self.body.len().into());
            } else if !self.headers.contains_key(name) {
                headers.append(name, value.clone());
            }
        }
        let differs = |name: &&HeaderName| {
            *name != CONTENT_LENGTH && headers.get_all(*name) != parts.headers.get_all(*name)
        };
        let mut change =
            headers.keys().chain(parts.headers.keys()).find(differs).map(|name| format!("`{name}`"));
        // A nested router hides a prefix.
        let (path, stored) = (parts.uri.path(), self.uri.path());
        let path = if path == "/" || stored.ends_with(path) { path } else { stored };
        if (&parts.method, parts.uri.path(), parts.uri.query()) != (&self.method, path, self.uri.query()) {
            let query = self.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
            parts.uri = format!("{path}{query}").parse().unwrap_or_else(|_| self.uri.clone());
            change = Some("the method, path or query".to_owned());
        }
        (parts.method, parts.headers) = (self.method.clone(), headers);
        change
    }

    /// Returns why the request must not run for an operation in this scope.
    pub(crate) fn difference(
        &self,
        settings: &Settings,
        parts: &Parts,
        scope: &Scope,
    ) -> Option<&'static str> {
        let views = views(parts);
        // No scope is no difference: credentials are never stored, and `restore` adds only what handlers need.
        let scopes: Vec<_> = views.iter().filter_map(|view| attempt(|| (settings.scope)(view))?).collect();
        if !scopes.is_empty() && !scopes.contains(scope) {
            return Some(OTHER_SCOPE);
        }
        let recorded = self.fingerprint.as_ref()?;
        let mut rebuilt =
            views.iter().filter_map(|view| attempt(|| settings.fingerprint.of(view, &self.body)));
        let is_same = rebuilt.any(|all| all.iter().any(|one| *recorded == hex(one)));
        (!is_same).then_some(OTHER_FINGERPRINT)
    }
}

/// A rule that was written for clients may `expect` what their authentication adds.
fn attempt<T>(rule: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(rule)).ok()
}

/// Returns the head as a rule may have seen it: a nested router hides a prefix, which a finisher does not.
fn views(parts: &Parts) -> Vec<Parts> {
    let path = parts.uri.path();
    let query = parts.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let ends = path.match_indices('/').skip(1).map(|(at, _)| path.split_at(at).1);
    let nested = ends.take(MAX_PREFIX).chain(["/"]).filter_map(|end| {
        let mut view = parts.clone();
        view.uri = format!("{end}{query}").parse().ok()?;
        Some(view)
    });
    std::iter::once(parts.clone()).chain(nested).collect()
}

/// The most segments that nested routers hide. It bounds the work for a client's very long path.
const MAX_PREFIX: usize = 16;
