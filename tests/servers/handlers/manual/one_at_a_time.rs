//! One refill at a time for each wallet. `.ci/docs` checks that `examples/subscriptions/README.md` quotes this file.

use axum::Router;
use idem::{
    prelude::*,
    service::{Running, Service},
    testing::{Harness as _, Provider, SqliteHarness, Trial, crash_test},
};
use tower::ServiceExt as _;

use crate::rig::{Answer, idem, pay, request};

const REFILL: JobName<(String, i64)> = JobName::new("refill");

const BEGIN_REFILL: &str = "UPDATE wallets SET is_refilling = true, refills = refills + 1
    WHERE id = $1 AND credits < 100 AND NOT is_refilling RETURNING id, refills";
const END_REFILL: &str = "UPDATE wallets SET is_refilling = false, credits = credits + $2 WHERE id = $1";

async fn spend(op: Operation, store: SqliteStore, id: &str) -> Answer {
    let mut tx = store.begin(op).await?;
    sqlx::query("UPDATE wallets SET credits = credits - 250 WHERE id = $1")
        .bind(id)
        .execute(&mut *tx)
        .await?;
    let refill: Option<(String, i64)> =
        sqlx::query_as(BEGIN_REFILL).bind(id).fetch_optional(&mut *tx).await?;
    if let Some(refill) = refill {
        tx.emit(REFILL.message(&refill, refill.clone())?).await?;
    }
    Ok(tx.complete(StoredResponse::new(200, "")?).await?.into())
}

async fn refill(
    mut op: Operation,
    (store, bank): (SqliteStore, Provider),
    (id, _): (String, i64),
) -> Result<(), BoxError> {
    pay(&mut op, "refill", &bank, "5 EUR").await?;
    let mut tx = store.begin(op).await?;
    sqlx::query(END_REFILL).bind(id).bind(500).execute(&mut *tx).await?;
    Ok(tx.finish(()).await?)
}

async fn start(trial: &Trial<SqliteHarness>) -> (Router, Running) {
    let store = trial.harness().sqlite();
    let wallet =
        "CREATE TABLE wallets AS SELECT 'ann' AS id, 300 AS credits, false AS is_refilling, 0 AS refills";
    sqlx::raw_sql(wallet).execute(store.pool()).await.unwrap();
    let state = (store.clone(), trial.provider("bank"));
    let mut service = Service::new(&trial.engine(), &store, state.clone());
    service.job(REFILL, refill);
    let handler = idem(trial).store_requests().resumable(move |op| spend(op, store.clone(), "ann"));
    (service.route("POST /", handler).with_state(state), trial.start(service))
}

async fn spend_with(app: &Router, key: &str) {
    let mut request = request("");
    request.headers_mut().insert("idempotency-key", key.parse().unwrap());
    assert_eq!(app.clone().oneshot(request).await.unwrap().status(), 200);
}

#[tokio::test]
async fn several_spends_queue_one_refill_and_a_later_one_queues_the_next() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let (app, _) = start(trial).await;
        trial.send(&app, &request("")).await;
        spend_with(&app, "second").await;
        assert_eq!(trial.run_queued().await, ["refill"]);
        tokio::join!(spend_with(&app, "third"), spend_with(&app, "fourth"));
        assert_eq!(trial.run_queued().await, ["refill"]);
        assert_eq!(trial.provider("bank").ledger(), ["5 EUR"; 2]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_refill_that_fails_anywhere_is_paid_once_and_clears_its_flag() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let (app, running) = start(trial).await;
        spend_with(&app, "first").await;
        let key = ("ann".to_owned(), 1);
        trial.run(|| running.job(REFILL).run(key.clone(), key.clone())).await?;
        let wallet = sqlx::query_as("SELECT credits, is_refilling FROM wallets");
        let wallet: (i64, bool) = wallet.fetch_one(trial.harness().sqlite().pool()).await?;
        assert_eq!((wallet, trial.provider("bank").ledger().len()), ((550, false), 1));
        Ok(())
    })
    .await;
}
