//! Lets a worker's request into a route of axum only if that route is wrapped.

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::Body,
    extract::{MatchedPath, Request},
    middleware::{Next, from_fn},
    response::IntoResponse as _,
};
use http::{Method, StatusCode};
use tower::Service as _;

use crate::{
    idempotency::wiring::{Sighting, Wiring, watch},
    run::slot::Slot,
};

/// Is cloned with every route, and not with a fallback.
struct Routed;
const ROUTED: Sighting = Sighting { wrapper: 0, needs_write: false };

impl Clone for Routed {
    fn clone(&self) -> Self {
        ROUTED.report();
        Self
    }
}

pub(super) fn guarded(app: Router, wiring: Arc<Wiring>) -> Router {
    let app = if app.has_routes() { app.route_layer(Extension(Routed)) } else { app };
    let probe = app.clone().layer(from_fn(async |request: Request, route: Next| {
        let is_routed = watch(|| route.clone()).1.contains(&ROUTED);
        // Only a nested service has a route without a pattern.
        let is_nested = is_routed && request.extensions().get::<MatchedPath>().is_none();
        if is_nested { StatusCode::OK } else { StatusCode::NOT_FOUND }
    }));
    app.layer(from_fn(move |request: Request, route: Next| {
        let (mut probe, wiring) = (probe.clone(), Arc::clone(&wiring));
        async move {
            let (_, seen) = watch(|| route.clone());
            let is_write = matches!(*request.method(), Method::POST | Method::PATCH);
            let is_seen = seen.iter().any(|it| *it != ROUTED && (is_write || !it.needs_write));
            // A router behind `nest_service` shares its handlers, and its clone shows none of them.
            let mut is_hidden = false;
            if let (false, Ok(below)) =
                (is_seen, Request::get(format!("{}/_", request.uri().path())).body(Body::empty()))
            {
                is_hidden = probe.call(below).await.is_ok_and(|response| response.status().is_success());
            }
            let holds = |wrapper| is_hidden && wiring.read().wrappers.contains(&wrapper);
            let visit = request.extensions().get::<Slot>().and_then(|slot| slot.from_worker.as_ref());
            if visit.is_some_and(|visit| visit.may_pass(is_seen, holds)) {
                route.run(request).await
            } else {
                StatusCode::NOT_FOUND.into_response()
            }
        }
    }))
}
