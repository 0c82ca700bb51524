//! Authentication in a middleware, which calls the shop's own extractor.

use axum::{
    extract::{FromRequestParts, Request},
    http::{StatusCode, request::Parts},
    middleware::Next,
    response::Response,
};
use serde::{Deserialize, Serialize};

use super::app::App;

/// The shop's own extractor, unchanged. It stands for a check of a session or a signed token.
pub(crate) struct User {
    id: i64,
    is_staff: bool,
}

#[expect(clippy::unused_async_trait_impl, reason = "a real one looks the session up")]
impl FromRequestParts<App> for User {
    type Rejection = StatusCode;

    async fn from_request_parts(parts: &mut Parts, _: &App) -> Result<Self, StatusCode> {
        let token = parts.headers.get("authorization").and_then(|value| value.to_str().ok());
        let (role, id) = token.and_then(|token| token.split_once(' ')).ok_or(StatusCode::UNAUTHORIZED)?;
        Ok(Self { id: id.parse().map_err(|_| StatusCode::UNAUTHORIZED)?, is_staff: role == "staff" })
    }
}

/// It holds only the account's stable id, since its whole value is the scope.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Account(pub(crate) i64);

pub(crate) async fn authenticate(user: User, mut request: Request, next: Next) -> Response {
    request.extensions_mut().insert(Account(user.id));
    next.run(request).await
}

pub(crate) async fn authenticate_staff(
    user: User,
    request: Request,
    next: Next,
) -> Result<Response, StatusCode> {
    if !user.is_staff {
        return Err(StatusCode::FORBIDDEN);
    }
    Ok(authenticate(user, request, next).await)
}
