use axum::{extract::Request, extract::State, http::StatusCode, middleware::Next, response::Response};
use idem::Problem;

use crate::App;

/// It holds only the account's stable id, since its whole value is the scope.
#[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Account(pub String);

pub async fn authenticate(app: State<App>, mut request: Request, next: Next) -> Result<Response, Problem> {
    let header = request.headers().get("authorization").and_then(|value| value.to_str().ok());
    let token = header.and_then(|value| value.strip_prefix("Bearer "));
    let query = sqlx::query_scalar("SELECT id FROM accounts WHERE token = $1").bind(token);
    let Some(account) = query.fetch_optional(app.store.pool()).await? else {
        return Err(Problem::new(StatusCode::UNAUTHORIZED, "The token is wrong"));
    };
    request.extensions_mut().insert(Account(account));
    Ok(next.run(request).await)
}
