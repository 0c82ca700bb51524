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
    testing::{Harness as _, Trial, crash_test},
};
use sqlx::{query, query_scalar};
use tokio::sync::Semaphore;
use tower::ServiceExt as _;

use super::{Keys, Store as SqliteStore, keys, with_tables};
use crate::manual::recipes::providers::{ask, install};

type Withdrawal = (i64, String, i64);
const PAY_OUT: JobName<Withdrawal, bool> = JobName::new("withdrawal");

#[derive(serde::Serialize, serde::Deserialize)]
enum Reservation {
    /// This id is booked already: by your old code, or under a key that has expired.
    AlreadyPaid,
    /// The balance is too low, or the amount is not positive.
    NotPayable,
    /// The amount is taken off the balance.
    Reserved,
}

async fn pay_out(mut op: Operation, db: SqliteStore, input: Withdrawal) -> Result<bool, BoxError> {
    let (account, id, cents) = input;
    let reservation = db.step(&mut op, "reserve", async |tx| {
        let booked = query("SELECT 1 FROM withdrawals WHERE account = $1 AND id = $2");
        if booked.bind(account).bind(&id).fetch_optional(&mut **tx).await?.is_some() {
            return Ok(Reservation::AlreadyPaid);
        }
        // Without `$2 > 0`, a negative amount would raise the balance.
        let reserve =
            query("UPDATE accounts SET balance = balance - $2 WHERE id = $1 AND $2 > 0 AND balance >= $2");
        let rows = reserve.bind(account).bind(cents).execute(&mut **tx).await?.rows_affected();
        Ok(if rows == 0 { Reservation::NotPayable } else { Reservation::Reserved })
    });
    match reservation.await? {
        Reservation::AlreadyPaid => return Ok(true),
        Reservation::NotPayable => return Ok(false),
        Reservation::Reserved => {}
    }
    // Your `pay` returns `Result<bool, Fault>`, with `false` only for a definite decline.
    let keyed = Effect::keyed(Duration::from_hours(6));
    let is_paid = op.effect("pay", keyed, async |key| pay(account, cents, key).await).await?;

    let mut tx = db.begin(op).await?;
    if is_paid {
        let book = query("INSERT INTO withdrawals VALUES ($1, $2, $3)");
        book.bind(account).bind(&id).bind(cents).execute(&mut *tx).await?;
    } else {
        let release = query("UPDATE accounts SET balance = balance + $2 WHERE id = $1");
        release.bind(account).bind(cents).execute(&mut *tx).await?;
    }
    Ok(tx.finish(is_paid).await?)
}

async fn withdraw(State(app): State<App>, user: User, Json(form): Json<Form>) -> StatusCode {
    let (job, key) = (app.running.job(PAY_OUT), (user.id, &form.id));
    // `job.id` fails for an id that cannot be part of a key, such as an empty or overlong one.
    // Postgres cannot store NUL.
    if form.cents <= 0 || job.id(key).is_err() || form.id.contains('\0') {
        return StatusCode::BAD_REQUEST;
    }
    let result = job.run(key, (user.id, form.id.clone(), form.cents)).await;

    // Only the row says which amount was paid under this id.
    let booked = query_scalar::<_, i64>("SELECT cents FROM withdrawals WHERE account = $1 AND id = $2");
    let booked = booked.bind(user.id).bind(&form.id).fetch_optional(app.db.pool()).await;
    match (result, booked) {
        (Ok(true) | Err(JobError::OtherInput), Ok(Some(cents))) if cents == form.cents => StatusCode::CREATED,
        (Ok(true), Ok(Some(_))) | (Err(JobError::OtherInput), Ok(_)) => StatusCode::UNPROCESSABLE_ENTITY,
        (Ok(false), _) => StatusCode::PAYMENT_REQUIRED,
        (result, booked) => {
            tracing::warn!(?result, ?booked, "the withdrawal may have been paid");
            StatusCode::SERVICE_UNAVAILABLE
        }
    }
}

#[derive(Clone)]
struct App {
    running: Running,
    db: SqliteStore,
}

#[derive(serde::Deserialize)]
struct Form {
    id: String,
    cents: i64,
}

/// The application's own extractor, which no worker could run.
struct User {
    id: i64,
}

impl FromRequestParts<App> for User {
    type Rejection = StatusCode;

    #[expect(clippy::unused_async_trait_impl, reason = "as users write it")]
    async fn from_request_parts(parts: &mut Parts, _: &App) -> Result<Self, StatusCode> {
        let id = parts.headers.get("authorization").and_then(|id| id.to_str().ok()?.parse().ok());
        id.map(|id| Self { id }).ok_or(StatusCode::UNAUTHORIZED)
    }
}

async fn pay(account: i64, cents: i64, key: ProviderKey) -> Result<bool, Fault> {
    Ok(ask("bank", format!("{cents} to {account}"), key).await?.is_some())
}

const BOOK_RENT: &str = "INSERT INTO withdrawals VALUES (1, 'rent', 200)";

/// Two accounts with 500 cents each.
async fn accounts(harness: &Keys) -> SqliteStore {
    const TABLES: &str = "CREATE TABLE withdrawals (account bigint, id text, cents bigint);
        CREATE TABLE accounts (id bigint PRIMARY KEY, balance bigint);
        INSERT INTO accounts VALUES (1, 500), (2, 500)";
    with_tables(harness, TABLES).await
}

fn router(app: App) -> Router {
    Router::new().route("/withdrawals", post(withdraw)).with_state(app)
}

async fn wallet(trial: &Trial<Keys>) -> (Router, App) {
    let store = accounts(trial.harness()).await;
    install(trial, ["bank"], &[]);
    let mut service = Service::new(&trial.engine(), &store, store.clone());
    service.job(PAY_OUT, pay_out);
    let app = App { running: trial.start(service), db: store };
    (router(app.clone()), app)
}

fn request(account: i64, id: &str, cents: i64) -> Request<String> {
    let request = Request::post("/withdrawals").header("authorization", account);
    let form = serde_json::json!({"id": id, "cents": cents});
    request.header("content-type", "application/json").body(form.to_string()).unwrap()
}

async fn status(app: &Router, request: Request<String>) -> StatusCode {
    app.clone().oneshot(request).await.unwrap().status()
}

/// The balance of each account, and the sum of its withdrawals.
async fn books(app: &App) -> Vec<(i64, i64)> {
    const BOOKS: &str = "SELECT balance,
        (SELECT CAST(coalesce(sum(cents), 0) AS bigint) FROM withdrawals WHERE account = a.id)
        FROM accounts a ORDER BY id";
    sqlx::query_as(BOOKS).fetch_all(app.db.pool()).await.unwrap()
}

/// After 200 cents, the balance would cover a second payment. After 500, it would fail a second check.
#[tokio::test]
async fn the_retry_of_a_withdrawal_succeeds_and_pays_nothing_more() {
    for cents in [200, 500] {
        crash_test(keys().await, async |trial| {
            let (app, state) = wallet(trial).await;
            assert_eq!(trial.send(&app, &request(1, "rent", cents)).await.status(), 201);
            assert_eq!(status(&app, request(1, "rent", cents)).await, 201, "after a lost response");
            assert_eq!(status(&app, request(1, "rent", 100)).await, 422);
            assert_eq!(trial.provider("bank").ledger(), [format!("{cents} to 1")]);
            assert_eq!(books(&state).await, [(500 - cents, cents), (500, 0)]);
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn two_accounts_with_the_same_id_are_both_paid() {
    crash_test(keys().await, async |trial| {
        let (app, state) = wallet(trial).await;
        assert_eq!(trial.send(&app, &request(1, "rent", 500)).await.status(), 201);
        assert_eq!(status(&app, request(2, "rent", 500)).await, 201);
        assert_eq!(trial.provider("bank").ledger(), ["500 to 1", "500 to 2"]);
        assert_eq!(books(&state).await, [(0, 500), (0, 500)]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn what_the_old_release_has_booked_is_not_paid_again() {
    crash_test(keys().await, async |trial| {
        let (app, state) = wallet(trial).await;
        query(BOOK_RENT).execute(state.db.pool()).await?;
        assert_eq!(trial.send(&app, &request(1, "rent", 200)).await.status(), 201);
        assert_eq!(trial.provider("bank").ledger(), [""; 0]);
        assert_eq!(books(&state).await, [(500, 200), (500, 0)]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn an_id_that_the_old_release_has_booked_confirms_only_its_own_amount() {
    crash_test(keys().await, async |trial| {
        let (app, state) = wallet(trial).await;
        query(BOOK_RENT).execute(state.db.pool()).await?;
        assert_eq!(trial.send(&app, &request(1, "rent", 90_000)).await.status(), 422);
        assert_eq!(status(&app, request(1, "rent", 200)).await, 201, "the job has stored the other amount");
        assert_eq!(trial.provider("bank").ledger(), [""; 0]);
        assert_eq!(books(&state).await, [(500, 200), (500, 0)]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn an_id_whose_key_has_expired_confirms_only_its_own_amount() {
    crash_test(keys().await, async |trial| {
        let (app, state) = wallet(trial).await;
        assert_eq!(trial.send(&app, &request(1, "rent", 200)).await.status(), 201);
        trial.harness().elapse(Policy::RETENTION * 2).await;
        assert_eq!(status(&app, request(1, "rent", 300)).await, 422);
        assert_eq!(status(&app, request(1, "rent", 200)).await, 201);
        assert_eq!(trial.provider("bank").ledger(), ["200 to 1"]);
        assert_eq!(books(&state).await, [(300, 200), (500, 0)]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn the_job_pays_no_negative_amount() {
    crash_test(keys().await, async |trial| {
        let (_, state) = wallet(trial).await;
        let job = state.running.job(PAY_OUT);
        let is_paid = trial.run(|| job.run((1, "rent"), (1, "rent".to_owned(), -900_000))).await?;
        assert_eq!(books(&state).await, [(500, 0), (500, 0)]);
        assert_eq!((is_paid, trial.provider("bank").ledger().len()), (false, 0));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_bad_amount_or_id_gets_400() {
    let harness = keys().await;
    let store = accounts(&harness).await;
    let mut service = Service::new(&Engine::new(store.clone()), &store, ());
    service.job(PAY_OUT, async |_, (), _| Ok(false));
    let app = router(App { running: service.on_demand(), db: store });
    let long = "x".repeat(2000);
    let forms = [("a", -900_000), ("b", 0), ("", 1), (&long, 1), ("c\0", 1), ("d", 1)];
    let mut statuses = Vec::new();
    for (id, cents) in forms {
        statuses.push(status(&app, request(1, id, cents)).await);
    }
    assert_eq!(statuses, [400, 400, 400, 400, 400, 402]);
}

#[tokio::test]
async fn a_decline_or_a_low_balance_costs_nothing() {
    for cents in [500, 501] {
        crash_test(keys().await, async |trial| {
            let (app, state) = wallet(trial).await;
            if cents == 500 {
                install(trial, ["bank"], &["bank"]);
            }
            assert_eq!(trial.send(&app, &request(1, "rent", cents)).await.status(), 402);
            assert_eq!(trial.provider("bank").ledger(), [""; 0]);
            assert_eq!(books(&state).await, [(500, 0), (500, 0)]);
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn without_a_retry_a_withdrawal_is_whole_or_has_not_begun() {
    let mut finished_by_worker = 0;
    crash_test(keys().await, async |trial| {
        let (app, state) = wallet(trial).await;
        let response = trial.send_and_leave(&app, &request(1, "rent", 500)).await;
        let (books, ledger) = (books(&state).await, trial.provider("bank").ledger());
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
    let harness = keys().await;
    let store = accounts(&harness).await;
    // The job below books nothing.
    query(BOOK_RENT).execute(store.pool()).await.unwrap();
    let mut service = Service::new(&Engine::new(store.clone()), &store, ());
    service.job(PAY_OUT, async |_, (), _| {
        BEGUN.add_permits(1);
        Ok(MAY_END.acquire().await.is_ok())
    });
    let app = router(App { running: service.on_demand(), db: store });
    let duplicate = async {
        BEGUN.acquire().await.unwrap().forget();
        let status = status(&app, request(1, "rent", 200)).await;
        MAY_END.add_permits(1);
        status
    };
    let statuses: [_; 2] = tokio::join!(status(&app, request(1, "rent", 200)), duplicate).into();
    assert_eq!(statuses, [201, 503]);
    assert_eq!(status(&app, request(1, "rent", 200)).await, 201);
    assert_eq!(BEGUN.available_permits(), 0, "it has run once");
}
