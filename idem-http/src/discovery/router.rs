//! Keeps a worker's request from a route of axum that is certainly not wrapped.

use std::sync::{Arc, LazyLock};

use axum::{
    Router,
    extract::{MatchedPath, Request},
    middleware::{Next, from_fn},
    response::IntoResponse as _,
};
use http::{Method, StatusCode};
use tower::layer::layer_fn;

use super::{Wiring, watch};

/// Returns `app` with a layer that responds with 404 in place of each route that is certainly not wrapped.
pub(crate) fn guarded(app: &Router, wiring: Wiring) -> Router {
    let all = app.clone();
    // `with_state` builds the layers, and some layers need a runtime, so this is done lazily. Adding a layer
    // then clones every route, which makes the wrappers report themselves.
    let shown = Arc::new(LazyLock::new(move || {
        let all: Router = all.with_state(());
        watch(|| all.clone().layer(layer_fn(|route| route))).1
    }));
    app.clone().layer(from_fn(move |request: Request, route: Next| {
        let is_write = matches!(*request.method(), Method::POST | Method::PATCH);
        let is_wrapped = watch(|| route.clone()).1.iter().any(|wrapper| is_write || !wrapper.needs_write);
        // A fallback or a nested service may be a router, and a wrapper that no route shows may be anywhere.
        let may_be_hidden = request.extensions().get::<MatchedPath>().is_none() || !wiring.has_only(&shown);
        async move {
            if is_wrapped || may_be_hidden {
                route.run(request).await
            } else {
                StatusCode::NOT_FOUND.into_response()
            }
        }
    }))
}
