use axum::{Extension, extract::Request, extract::State, middleware::Next};
use axum::{http::StatusCode, response::Response};
use idem::Problem;

use crate::{Account, App};

/// Who has sent the request. Only layers read it.
#[derive(Clone)]
pub struct User {
    email: String,
    role: String,
}

pub async fn authenticate(app: State<App>, mut request: Request, next: Next) -> Result<Response, Problem> {
    let header = request.headers().get("authorization").and_then(|value| value.to_str().ok());
    let token = header.and_then(|value| value.strip_prefix("Bearer "));
    let query = sqlx::query_as("SELECT email, role, account FROM users WHERE token = $1").bind(token);
    let Some((email, role, account)) = query.fetch_optional(app.store.pool()).await? else {
        return Err(Problem::new(StatusCode::UNAUTHORIZED, "The token is wrong"));
    };
    request.extensions_mut().insert(User { email, role });
    request.extensions_mut().insert(Account(account));
    Ok(next.run(request).await)
}

pub async fn require_admin(
    Extension(user): Extension<User>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    if user.role != "admin" {
        return Err(Problem::new(StatusCode::FORBIDDEN, format!("{} is not an admin", user.email)));
    }
    Ok(next.run(request).await)
}
