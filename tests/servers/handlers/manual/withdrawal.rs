//! The handler that runs a job, in docs/guides/existing.md. `.ci/docs` checks that the page quotes this file.

use std::time::Duration;

use axum::{
    Json, Router,
    extract::{FromRequestParts, State},
    http::{Request, StatusCode, request::Parts},
    routing::post,
};
use idem::{
    prelude::*,
    service::Running,
    testing::{Harness as _, ProviderError, SqliteHarness, Trial, crash_test},
};
use sqlx::query;
use tokio::sync::Semaphore;
use tower::ServiceExt as _;

use super::{call, install};

type Withdrawal = (i64, String, u32);
const PAY_OUT: JobName<Withdrawal, bool> = JobName::new("withdrawal");

async fn pay_out(mut op: Operation, db: SqliteStore, input: Withdrawal) -> Result<bool, BoxError> {
    let (account, id, cents) = input;
    let early_result = db.step(&mut op, "reserve", async |tx| {
        let booked = query("SELECT 1 FROM withdrawals WHERE account = $1 AND id = $2");
        if booked.bind(account).bind(&id).fetch_optional(&mut **tx).await?.is_some() {
            return Ok(Some(true)); // by your old code, or under a key that has expired
        }
        let reserve = query("UPDATE accounts SET balance = balance - $2 WHERE id = $1 AND balance >= $2");
        let rows = reserve.bind(account).bind(cents).execute(&mut **tx).await?.rows_affected();
        Ok((rows == 0).then_some(false))
    });
    if let Some(is_paid) = early_result.await? {
        return Ok(is_paid);
    }
    // Your `pay` returns `false` only for a decline that the bank stores under the key.
    let keyed = Effect::keyed(Duration::from_hours(6));
    let is_paid = op.effect("pay", keyed, async |key| Ok(pay(account, cents, &key.hex()).await?)).await?;

    let book = query("INSERT INTO withdrawals VALUES ($1, $2, $3)").bind(account).bind(&id).bind(cents);
    let release = query("UPDATE accounts SET balance = balance + $2 WHERE id = $1").bind(account).bind(cents);
    let mut tx = db.begin(op).await?;
    if is_paid { book } else { release }.execute(&mut *tx).await?;
    Ok(tx.finish(is_paid).await?)
}

async fn withdraw(State(running): State<Running>, user: User, Json(form): Json<Form>) -> StatusCode {
    match running.job(PAY_OUT).run((user.id, &form.id), (user.id, form.id.clone(), form.cents)).await {
        Ok(true) => StatusCode::CREATED,
        Ok(false) => StatusCode::PAYMENT_REQUIRED,
        Err(JobError::OtherInput) => StatusCode::UNPROCESSABLE_ENTITY,
        Err(error) => {
            tracing::warn!(%error, "the withdrawal may have been paid");
            StatusCode::SERVICE_UNAVAILABLE
        }
    }
}

#[derive(serde::Deserialize)]
struct Form {
    id: String,
    cents: u32,
}

/// The application's own extractor, which no worker could run.
struct User {
    id: i64,
}

impl FromRequestParts<Running> for User {
    type Rejection = StatusCode;

    #[expect(clippy::unused_async_trait_impl, reason = "as users write it")]
    async fn from_request_parts(parts: &mut Parts, _: &Running) -> Result<Self, StatusCode> {
        let id = parts.headers.get("authorization").and_then(|id| id.to_str().ok()?.parse().ok());
        id.map(|id| Self { id }).ok_or(StatusCode::UNAUTHORIZED)
    }
}

async fn pay(account: i64, cents: u32, key: &str) -> Result<bool, ProviderError> {
    match call(format!("{cents} to {account}"), key).await {
        Ok(_) => Ok(true),
        Err(ProviderError::Declined) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Two accounts with 500 cents each.
async fn accounts(harness: &SqliteHarness) -> SqliteStore {
    const TABLES: &str = "CREATE TABLE withdrawals (account bigint, id text, cents bigint);
        CREATE TABLE accounts (id bigint PRIMARY KEY, balance bigint);
        INSERT INTO accounts VALUES (1, 500), (2, 500)";
    let store = harness.sqlite();
    sqlx::raw_sql(TABLES).execute(store.pool()).await.unwrap();
    store
}

fn router(running: Running) -> Router {
    Router::new().route("/withdrawals", post(withdraw)).with_state(running)
}

async fn wallet(trial: &Trial<SqliteHarness>) -> Router {
    let store = accounts(trial.harness()).await;
    install(trial.provider("bank"));
    let mut service = Service::new(&trial.engine(), &store, store.clone());
    service.job(PAY_OUT, pay_out);
    router(trial.start(service))
}

fn request(account: i64, id: &str, cents: u32) -> Request<String> {
    let request = Request::post("/withdrawals").header("authorization", account);
    let form = serde_json::json!({"id": id, "cents": cents});
    request.header("content-type", "application/json").body(form.to_string()).unwrap()
}

async fn status(app: &Router, request: Request<String>) -> StatusCode {
    app.clone().oneshot(request).await.unwrap().status()
}

/// The balance of each account, and the sum of its withdrawals.
async fn books(harness: &SqliteHarness) -> Vec<(i64, i64)> {
    const BOOKS: &str =
        "SELECT balance, (SELECT coalesce(sum(cents), 0) FROM withdrawals WHERE account = a.id)
        FROM accounts a ORDER BY id";
    sqlx::query_as(BOOKS).fetch_all(harness.sqlite().pool()).await.unwrap()
}

/// After 200 cents, the balance would cover a second payment. After 500, it would fail a second check.
#[tokio::test]
async fn the_retry_of_a_withdrawal_succeeds_and_pays_nothing_more() {
    for cents in [200, 500] {
        crash_test(SqliteHarness::start().await, async |trial| {
            let app = wallet(trial).await;
            assert_eq!(trial.send(&app, &request(1, "rent", cents)).await.status(), 201);
            assert_eq!(status(&app, request(1, "rent", cents)).await, 201, "after a lost response");
            assert_eq!(status(&app, request(1, "rent", 100)).await, 422);
            assert_eq!(trial.provider("bank").ledger(), [format!("{cents} to 1")]);
            assert_eq!(books(trial.harness()).await, [((500 - cents).into(), cents.into()), (500, 0)]);
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn two_accounts_with_the_same_id_are_both_paid() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let app = wallet(trial).await;
        assert_eq!(trial.send(&app, &request(1, "rent", 500)).await.status(), 201);
        assert_eq!(status(&app, request(2, "rent", 500)).await, 201);
        assert_eq!(trial.provider("bank").ledger(), ["500 to 1", "500 to 2"]);
        assert_eq!(books(trial.harness()).await, [(0, 500), (0, 500)]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn what_the_old_release_has_booked_is_not_paid_again() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let app = wallet(trial).await;
        let booked = query("INSERT INTO withdrawals VALUES (1, 'rent', 200)");
        booked.execute(trial.harness().sqlite().pool()).await?;
        assert_eq!(trial.send(&app, &request(1, "rent", 200)).await.status(), 201);
        assert_eq!(trial.provider("bank").ledger(), [""; 0]);
        assert_eq!(books(trial.harness()).await, [(500, 200), (500, 0)]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_decline_or_a_low_balance_costs_nothing() {
    for cents in [500, 501] {
        crash_test(SqliteHarness::start().await, async |trial| {
            let app = wallet(trial).await;
            if cents == 500 {
                install(trial.provider("bank").declining());
            }
            assert_eq!(trial.send(&app, &request(1, "rent", cents)).await.status(), 402);
            assert_eq!(trial.provider("bank").ledger(), [""; 0]);
            assert_eq!(books(trial.harness()).await, [(500, 0), (500, 0)]);
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn without_a_retry_a_withdrawal_is_whole_or_has_not_begun() {
    let mut finished_by_worker = 0;
    crash_test(SqliteHarness::start().await, async |trial| {
        let app = wallet(trial).await;
        let response = trial.send_and_leave(&app, &request(1, "rent", 500)).await;
        let (books, ledger) = (books(trial.harness()).await, trial.provider("bank").ledger());
        let is_paid = !ledger.is_empty();
        assert_eq!(ledger, if is_paid { &["500 to 1"][..] } else { &[] });
        assert_eq!(books, [if is_paid { (0, 500) } else { (500, 0) }, (500, 0)]);
        finished_by_worker += usize::from(is_paid && response.is_some_and(|it| it.status() == 503));
        Ok(())
    })
    .await;
    assert!(finished_by_worker > 0);
}

#[tokio::test]
async fn a_duplicate_of_a_running_job_is_asked_to_retry() {
    static BEGUN: Semaphore = Semaphore::const_new(0);
    static MAY_END: Semaphore = Semaphore::const_new(0);
    let harness = SqliteHarness::start().await;
    let store = harness.sqlite();
    let mut service = Service::new(&Engine::new(store.clone()), &store, ());
    service.job(PAY_OUT, async |_, (), _| {
        BEGUN.add_permits(1);
        Ok(MAY_END.acquire().await.is_ok())
    });
    let app = router(service.on_demand());
    let duplicate = async {
        BEGUN.acquire().await.unwrap().forget();
        let status = status(&app, request(1, "rent", 500)).await;
        MAY_END.add_permits(1);
        status
    };
    let statuses: [_; 2] = tokio::join!(status(&app, request(1, "rent", 500)), duplicate).into();
    assert_eq!(statuses, [201, 503]);
    assert_eq!(status(&app, request(1, "rent", 500)).await, 201);
    assert_eq!(BEGUN.available_permits(), 0, "it has run once");
}
