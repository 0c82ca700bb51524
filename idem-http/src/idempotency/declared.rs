//! Refuses the requests of a service's route that no worker would finish.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use http::request::Parts;

use crate::{Rejection, request::route::pattern};

const NOT_STARTED: &str = "the service of this route was never started, so nothing would finish its requests or run \
    their jobs; call `Service::start` before you serve, or `Trial::start` in a crash test";

/// What a `Service` was told about a route.
#[derive(Clone)]
pub(crate) struct DeclaredRoute {
    /// The pattern of the path with its prefix, as the worker has it.
    pub(crate) pattern: String,
    pub(crate) is_started: Arc<AtomicBool>,
}

impl DeclaredRoute {
    pub(crate) fn check(&self, parts: &Parts) -> Result<(), Rejection> {
        if !self.is_started.load(Ordering::Acquire) {
            return Err(Rejection::Misconfigured(NOT_STARTED.into()));
        }
        let served = pattern(parts).unwrap_or_default();
        if served == self.pattern {
            return Ok(());
        }
        let mistake = format!(
            "the route `{}` is served as `{served}`, so the worker would not finish its requests; keep the \
             nesting as it is, and give its prefix to `Service::route_under`",
            self.pattern
        );
        Err(Rejection::Misconfigured(mistake.into()))
    }
}
