//! The sign-in.

use axum::{extract::Request, http::StatusCode, middleware::Next, response::Response};
use idem::Problem;

#[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Account(pub(crate) String);

/// Stands for the check of a session: the token is the account's id.
pub(crate) async fn authenticate(mut request: Request, next: Next) -> Result<Response, Problem> {
    let header = request.headers().get("authorization").and_then(|value| value.to_str().ok());
    let token = header.and_then(|value| value.strip_prefix("Bearer ")).map(str::to_owned);
    let account = token.ok_or(Problem::new(StatusCode::UNAUTHORIZED, "Please sign in"))?;
    request.extensions_mut().insert(Account(account));
    Ok(next.run(request).await)
}
