//! Crash tests of the hand wiring.

use axum::{Extension, http::Request};
use idem::{
    BoxError,
    testing::{Harness as _, SqliteHarness, Trial, crash_test},
};

use crate::{
    app::{Account, App, TABLE, booked},
    bank::BankClient,
    process::Release,
    wiring::by_hand,
};

async fn join(trial: &Trial<SqliteHarness>) -> Result<(), BoxError> {
    let store = trial.harness().sqlite();
    sqlx::query(TABLE).execute(store.pool()).await?;
    let bank = trial.provider("bank");
    let app =
        App { store, engine: trial.engine(), bank: BankClient::Fake(bank.clone()), release: Release::ByHand };
    let request = Request::post("/v1/members").header("idempotency-key", "order-42").body(String::new())?;

    let (router, worker) = by_hand(&app);
    trial.worker(worker);
    let router = router.layer(Extension(Account("ann".to_owned())));
    assert_eq!(trial.send(&router, &request).await.status(), 201);
    assert_eq!(bank.ledger(), ["ann/0"]);
    assert_eq!(booked(&app.store).await, ["ann/0"]);
    Ok(())
}

#[tokio::test]
async fn a_route_that_is_wired_by_hand_passes_its_crash_test() {
    crash_test(SqliteHarness::start().await, join).await;
}
