//! What the tests share.

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use axum::{Router, routing::post};
use futures_util::{FutureExt as _, future::BoxFuture};
use http::Request;
use idem::{
    BoxError, Effect, Idempotency, Operation, PostgresStore, Problem, Reply, Scope, StoredResponse,
    testing::{Harness, MemoryHarness, PostgresHarness, Provider, Trial, crash_test},
};

pub(crate) const A_DAY: Effect = Effect::keyed(Duration::from_hours(24));

pub(crate) type Answer = Result<Reply, Problem>;
pub(crate) type Checked = Result<(), BoxError>;

pub(crate) async fn memory() -> MemoryHarness {
    MemoryHarness::start().await
}

pub(crate) async fn postgres() -> PostgresHarness {
    PostgresHarness::connect(&idem_test_support::postgres().url()).await.unwrap()
}

/// Runs a test with its mistake, which has to give this story, and without it, which has to pass.
pub(crate) async fn exhibit<H: Harness>(
    harness: impl AsyncFn() -> H,
    story: &str,
    test: impl AsyncFn(&Trial<H>, bool) -> Checked,
) {
    rejected(harness().await, story, async |trial| test(trial, true).await).await;
    crash_test(harness().await, async |trial| test(trial, false).await).await;
}

/// Checks how the story begins, and returns it. `…` stands for any text before the list of events.
pub(crate) async fn rejected<H: Harness>(
    harness: H,
    expected: &str,
    test: impl AsyncFnMut(&Trial<H>) -> Checked,
) -> String {
    let panic = AssertUnwindSafe(crash_test(harness, test)).catch_unwind().await.expect_err("it passed");
    let story = *panic.downcast::<String>().unwrap();
    let mut parts = expected.split('…');
    let rest = story.split("\n\n").next().and_then(|head| head.strip_prefix(parts.next()?));
    let rest = rest.and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)));
    assert!(rest.is_some(), "expected the story: {expected}");
    story
}

pub(crate) fn idem(trial: &Trial<impl Harness>) -> Idempotency {
    Idempotency::new(trial.engine(), |_| Scope::new(42).ok()).store_requests()
}

/// A router with one resumable handler, which gets a clone of `state`.
pub(crate) fn app<S, F>(
    trial: &Trial<impl Harness>,
    state: &S,
    handler: impl Fn(Operation, S) -> F + Send + Sync + 'static,
) -> Router
where
    S: Clone + Send + Sync + 'static,
    F: Future<Output = Answer> + Send + 'static,
{
    // Without the type of the handler, the engine is compiled once.
    fn route(
        idem: &Idempotency,
        handler: Arc<dyn Fn(Operation) -> BoxFuture<'static, Answer> + Send + Sync>,
    ) -> Router {
        Router::new().route("/", post(idem.resumable(move |op| handler(op))))
    }
    let state = state.clone();
    route(&idem(trial), Arc::new(move |op| handler(op, state.clone()).boxed()))
}

pub(crate) fn request(json: &str) -> Request<String> {
    let request = Request::post("/").header("idempotency-key", "order-42");
    request.header("content-type", "application/json").body(json.to_owned()).unwrap()
}

pub(crate) async fn pay(
    op: &mut Operation,
    name: &str,
    bank: &Provider,
    input: &str,
) -> Result<String, idem::Error> {
    op.effect(name.to_owned(), A_DAY, async |key| Ok(bank.call(key, input).await?)).await
}

pub(crate) async fn end(op: Operation, status: u16) -> Answer {
    Ok(op.complete(StoredResponse::new(status, "done")?).await?.into())
}

/// A correct handler.
pub(crate) async fn charge(mut op: Operation, bank: Provider) -> Answer {
    pay(&mut op, "charge", &bank, "5 EUR").await?;
    end(op, 201).await
}

/// Sends the request, which has to succeed with one payment.
pub(crate) async fn pays_once(trial: &Trial<impl Harness>, app: &Router) -> Checked {
    assert_eq!(trial.send(app, &request("{}")).await.status(), 201, "the answer");
    assert_eq!(trial.provider("bank").ledger(), ["5 EUR"], "the payments");
    Ok(())
}

pub(crate) async fn tables(trial: &Trial<PostgresHarness>, sql: &'static str) -> PostgresStore {
    let store = trial.harness().postgres();
    sqlx::raw_sql(sql).execute(store.pool()).await.unwrap();
    store
}

pub(crate) async fn number(store: &PostgresStore, sql: &'static str) -> i64 {
    sqlx::query_scalar(sql).fetch_one(store.pool()).await.unwrap()
}
