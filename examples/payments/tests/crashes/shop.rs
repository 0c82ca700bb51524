use axum::http::{HeaderMap, Request, Response, StatusCode};
use axum::{Json, Router, body::Bytes, extract::Path, routing::get, routing::post};
use idem::testing::{self, ProviderError, SqliteHarness, Trial};
use idem::{BoxError, service::Running};
use payments::{App, TABLES, provider::Provider, receipt::Mailer, wire};
use serde_json::{Value, json};

/// Puts the fake providers behind HTTP, so that the mapping of statuses is tested too.
pub fn providers(trial: &Trial<SqliteHarness>, bank: testing::Provider) -> Router {
    let ledger = bank.clone();
    let created = |id, status| json!({ "id": id, "status": status });
    let find = async move |Path((_, key)): Path<(String, String)>| {
        Json(Value::from_iter(ledger.find(key).map(|id| created(id, "succeeded"))))
    };
    let create = async move |headers: HeaderMap, body: String| {
        let key = headers["idempotency-key"].to_str().unwrap();
        match bank.call(key, body).await {
            Ok(id) => Ok(Json(created(id, "succeeded"))),
            Err(ProviderError::Pending) => Ok(Json(created(bank.find(key).unwrap(), "requires_action"))),
            Err(ProviderError::Declined) => Err(StatusCode::PAYMENT_REQUIRED),
            Err(ProviderError::Rejected) => Err(StatusCode::BAD_REQUEST),
            Err(ProviderError::Refused) => Err(StatusCode::TOO_MANY_REQUESTS),
            Err(_) => Err(StatusCode::INTERNAL_SERVER_ERROR),
        }
    };
    let mailer = trial.provider("mail").without_keys().allow_repeats();
    let mail = async move |body: String| mailer.call("", body).await.map_err(|_| StatusCode::BAD_GATEWAY);
    Router::new().route("/{what}", post(create)).route("/{what}/{key}", get(find)).route("/mails", post(mail))
}

/// Starts the service in the trial's empty database, with one user.
pub async fn start(trial: &Trial<SqliteHarness>, providers: Router) -> Result<(Router, Running), BoxError> {
    let store = trial.harness().sqlite();
    for sql in [TABLES, "INSERT INTO users VALUES ('root@localhost', 'admin', 'a', 't')"] {
        sqlx::raw_sql(sql).execute(store.pool()).await?;
    }
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, providers).into_future());

    let http = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none());
    let http = http.retry(reqwest::retry::never()).build()?;
    let mailer = Mailer { http: http.clone(), url: url.clone() };
    let provider = Provider { http, url, webhook_secret: String::new() };
    let (router, service) = wire(trial.engine(), App { store, provider, mailer });
    Ok((router, trial.start(service)))
}

/// In one trial the bank refuses the call, and the client stays away until the worker has given up. Then nothing may be
/// charged, and the order has to be free.
pub async fn is_given_up(
    trial: &Trial<SqliteHarness>,
    bank: &testing::Provider,
    response: &Response<Bytes>,
) -> Result<bool, BoxError> {
    let is_given_up = String::from_utf8_lossy(response.body()).contains("The provider was unavailable");
    if is_given_up {
        let orders = sqlx::query("SELECT 1 FROM orders").fetch_all(trial.harness().sqlite().pool()).await?;
        assert_eq!((response.status().as_u16(), bank.ledger().len(), orders.len()), (402, 0, 0));
    }
    Ok(is_given_up)
}

pub fn request(path: &str, key: &str, body: Value) -> Result<Request<String>, BoxError> {
    let request = Request::post(path).header("authorization", "Bearer t").header("idempotency-key", key);
    Ok(request.header("content-type", "application/json").body(body.to_string())?)
}
