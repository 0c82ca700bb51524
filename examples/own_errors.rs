//! A service with an error type and an error format of its own. Its errors come back from a step, and a layer gives
//! each of idem's problems the same format.
//!
//! ```text
//! cargo run --example own_errors
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

use axum::{
    Extension, Json, Router,
    body::{Body, to_bytes},
    extract::State,
    http::{Request, StatusCode, header},
    middleware::map_response,
    response::{IntoResponse, Response},
    routing::delete,
};
use idem::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tower::ServiceExt as _;

#[derive(Debug, thiserror::Error)]
enum ApiError {
    #[error("You have too few credits")]
    NoCredits,
    #[error("The request has failed")]
    Failed(#[source] BoxError),
}

impl From<idem::Error> for ApiError {
    fn from(error: idem::Error) -> Self {
        // Without `downcast`, the refusal of a step would be a 5xx in every retry.
        error.downcast().unwrap_or_else(|other| Self::Failed(other.into()))
    }
}
idem::convert_errors!(ApiError);

impl From<sqlx::Error> for ApiError {
    fn from(error: sqlx::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        match self {
            Self::NoCredits => {
                (StatusCode::PAYMENT_REQUIRED, our_format("no-credits", &self.to_string())).into_response()
            }
            // `Problem` knows after which errors the client has to retry.
            Self::Failed(error) => Problem::from_error(error).into_response(),
        }
    }
}

fn our_format(code: &str, message: &str) -> Json<Value> {
    Json(json!({ "code": code, "message": message }))
}

/// Keeps the status and the other headers, by which clients decide whether to retry.
async fn format_problems(response: Response) -> Response {
    if response.headers().get(header::CONTENT_TYPE).is_none_or(|it| it != "application/problem+json") {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let problem: Value = serde_json::from_slice(&body).unwrap_or_default();
    let text = |member| problem.get(member).and_then(Value::as_str).unwrap_or_default();
    head.headers.remove(header::CONTENT_TYPE);
    head.headers.remove(header::CONTENT_LENGTH);
    (head, our_format(text("type").trim_start_matches("urn:idem:problem:"), text("message"))).into_response()
}

/// It holds only the account's stable id, since its whole value is the scope.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Account(i64);

#[derive(Serialize)]
struct Balance {
    credits: i64,
}

const SPEND: &str =
    "UPDATE wallets SET credits = credits - $2 WHERE id = $1 AND credits >= $2 RETURNING credits";

async fn spend(
    mut op: Operation,
    State(store): State<SqliteStore>,
    Extension(Account(id)): Extension<Account>,
    Json(credits): Json<u32>,
) -> Result<Reply<Json<Balance>>, ApiError> {
    let credits = store
        .step(&mut op, "spend", async |tx| {
            let left = sqlx::query_scalar(SPEND).bind(id).bind(credits).fetch_optional(&mut **tx).await?;
            Ok(left.ok_or(ApiError::NoCredits)?)
        })
        .await?;
    Ok(op.complete(Json(Balance { credits })).await?)
}

/// Returns the status, and the code of an error or else the body.
async fn send(router: &Router, method: &str, key: &str, body: &'static str) -> Result<String, BoxError> {
    let request = Request::builder().method(method).uri("/spendings").header("idempotency-key", key);
    let request = request.header("content-type", "application/json").body(Body::from(body))?;
    let (head, body) = router.clone().oneshot(request).await?.into_parts();
    assert_eq!(head.headers.get(header::CONTENT_TYPE).ok_or("no content type")?, "application/json");
    let body: Value = serde_json::from_slice(&to_bytes(body, usize::MAX).await?)?;
    println!("{method} {key}: {} {body}", head.status);
    Ok(format!("{} {}", head.status.as_u16(), body.get("code").unwrap_or(&body)))
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let folder = tempfile::tempdir()?;
    let store = SqliteStore::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await?;
    store.migrate().await?;
    sqlx::query("CREATE TABLE wallets AS SELECT 42 AS id, 10 AS credits").execute(store.pool()).await?;

    let engine = Engine::new(store.clone());
    let mut service = Service::new(&engine, &store, store.clone());
    let idem = Idempotency::for_account::<Account>(engine);
    let router = service
        .route("POST /spendings", idem.resumable(spend))
        .route("/spendings", delete(idem.cancel()))
        .layer(map_response(format_problems))
        .layer(Extension(Account(42))) // stands for your authentication
        .with_state(store);
    service.start();

    assert_eq!(send(&router, "POST", "k1", "7").await?, r#"200 {"credits":3}"#);
    for _ in 0..2 {
        assert_eq!(send(&router, "POST", "k2", "7").await?, r#"402 "no-credits""#);
    }
    assert_eq!(send(&router, "POST", "k1", "1").await?, r#"422 "mismatch""#);
    assert_eq!(send(&router, "POST", "", "1").await?, r#"400 "malformed-key""#);
    send(&router, "DELETE", "k3", "").await?;
    assert_eq!(send(&router, "POST", "k3", "1").await?, r#"410 "cancelled""#);
    let failure = ApiError::from(sqlx::Error::PoolClosed).into_response();
    let body = to_bytes(format_problems(failure).await.into_body(), usize::MAX).await?;
    assert_eq!(serde_json::from_slice::<Value>(&body)?.get("code"), Some(&json!("internal-error")));
    Ok(())
}

#[test]
fn each_error_has_our_format() -> Result<(), BoxError> {
    main()
}
