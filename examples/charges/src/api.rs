//! The payment API: two ways to charge, and the guarantee of each.

use std::time::Duration;

use axum::{
    Json, Router,
    extract::{Request, State},
    http::{
        HeaderValue, StatusCode,
        header::{AUTHORIZATION, LOCATION},
    },
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
};
use idem::{Engine, Idempotency, Operation, Policy, Problem, Reply, Service};

use super::gateway::{Charge, Gateway, GatewayError, Order};

/// The account of the authenticated caller. It is the scope of the keys, so two callers never share a key.
#[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
struct Account(u64);

/// Gives both handlers to the service, and returns their routes. Authentication runs before the wrapped handlers, so
/// it also applies to a replay.
pub(crate) fn routes(service: &mut Service<Gateway>, engine: Engine, lease: Duration) -> Router<Gateway> {
    let idem = Idempotency::for_account::<Account>(engine).policy(Policy::default().lease(lease));
    Router::new()
        .merge(service.route("POST /charges", idem.at_most_once(charge)))
        .merge(service.route("POST /keyed-charges", idem.resumable(keyed_charge)))
        .layer(middleware::from_fn(authenticate))
}

/// Charges through a gateway that takes no keys. This is an ordinary handler without any code for idempotency.
///
/// The handler starts at most once for each key. After a crash of the handler or an error of the gateway, the card may have been
/// charged. Retries then get 409 `in-doubt` until an operator has checked the gateway's ledger and decided.
async fn charge(State(gateway): State<Gateway>, Json(order): Json<Order>) -> Result<Response, Problem> {
    let charge = gateway.charge(&order, None).await.map_err(|error| unavailable(&error))?;
    Ok(created(charge))
}

/// Charges through a gateway that takes keys of its own.
///
/// The handler is *resumable*: after a crash or a 5xx, the next request with the key runs it again from the start. The gateway
/// prevents a second charge: it charges once for each of its keys, for as long as it remembers the key. So the gateway's key is
/// derived from the caller's account and the client's key, and is the same in every run. If no request comes after a crash, the
/// worker runs the handler.
///
/// This handler bypasses `op.effect`, so that the gateway's ledger shows the client's own key. That is safe only because this
/// gateway never forgets a key. A real provider does, so call it through `op.effect`, as the README does: idem then stops
/// repeating after the provider's window, and the worker knows that a charge may have happened.
async fn keyed_charge(
    op: Operation,
    State(gateway): State<Gateway>,
    Json(order): Json<Order>,
) -> Result<Reply, Problem> {
    // Both parts are needed, because two callers may choose the same key. An account is a number, so the colon is unambiguous.
    let gateway_key = format!("{}:{}", op.id().scope().as_str(), op.id().key().as_str());
    let charge = gateway.charge(&order, Some(&gateway_key)).await.map_err(|error| unavailable(&error))?;
    Ok(op.complete(created(charge)).await?)
}

fn created(charge: Charge) -> Response {
    (StatusCode::CREATED, [(LOCATION, location(&charge))], Json(charge)).into_response()
}

pub(crate) fn location(charge: &Charge) -> String {
    format!("/charges/{}", charge.id)
}

fn unavailable(error: &GatewayError) -> Problem {
    match error {
        // No charge happened, so the key is free again.
        GatewayError::Closed => Problem::not_done(),
        // The card may have been charged.
        GatewayError::Lost(_) => Problem::new(StatusCode::BAD_GATEWAY, "The payment gateway did not answer"),
    }
}

/// A stand-in for the authentication of an API. Requests without a known caller are refused.
async fn authenticate(mut request: Request, next: Next) -> Response {
    let account = match request.headers().get(AUTHORIZATION).map(HeaderValue::as_bytes) {
        Some(b"Bearer seven") => 7,
        Some(b"Bearer eight") => 8,
        _ => return Problem::new(StatusCode::UNAUTHORIZED, "Log in first").into_response(),
    };
    request.extensions_mut().insert(Account(account));
    next.run(request).await
}
