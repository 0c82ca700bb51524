//! Compares the request that a worker has rebuilt with what is known of the client's.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use http::{HeaderValue, Request, request::Parts};
use idem_core::Scope;

use crate::{
    idempotency::Settings,
    stored::captured::{FINGERPRINT, hex},
};

const OTHER_SCOPE: &str = "the worker ran nothing, because the stored request gives another scope than the \
    client's; make `restore` rebuild what the scope reads, or let the client retry";
const OTHER_FINGERPRINT: &str = "the worker ran nothing, because the stored request gives another \
    fingerprint than the client's; the rule has changed, or reads something that is not stored; let the \
    client retry";

/// What a worker's request carries to the wrapper, which has the rules and sees the router's extensions.
#[derive(Clone)]
pub(crate) struct Rebuilt {
    /// The client's fingerprint, if it may rest on more than was stored.
    fingerprint: Option<HeaderValue>,
    body: Bytes,
    /// The settings of the wrapper that took the operation, by which its answer is judged.
    pub(crate) route: Arc<AssertUnwindSafe<OnceLock<Arc<Settings>>>>,
}

impl Rebuilt {
    pub(crate) fn take_from(request: &mut Request<Bytes>) -> Self {
        Self {
            fingerprint: request.headers_mut().remove(FINGERPRINT),
            body: request.body().clone(),
            route: Arc::default(),
        }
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
