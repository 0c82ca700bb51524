//! The README's server, with a queued job that mails a receipt.

use std::{assert_matches, time::Duration};

use axum::{Json, Router, extract::State, http::StatusCode};
use idem::{
    prelude::*,
    service::Service,
    testing::{Harness as _, ProviderError, SqliteHarness, Trial, crash_test},
};

use super::{call as charge_card, install};
use crate::rig::request;

const RECEIPT: JobName<String> = JobName::new("receipt");

async fn send_receipt(mut op: Operation, _store: SqliteStore, charge: String) -> Result<(), BoxError> {
    // A second mail after a crash does no harm. A job that moves money uses `Effect::keyed`.
    op.effect("mail", Effect::repeatable(), async |_| Ok(send_mail(&charge).await?)).await?;
    Ok(())
}

/// Goes to the provider that was installed last.
async fn send_mail(charge: &str) -> Result<(), ProviderError> {
    super::call(charge, "").await.map(drop)
}

async fn charge(
    mut op: Operation,
    State(store): State<SqliteStore>,
    Json(item): Json<String>,
) -> Result<Reply, Problem> {
    let keyed = Effect::keyed(Duration::from_hours(6));
    let charge = op.effect("charge", keyed, async |key| Ok(charge_card(&item, &key.hex()).await?)).await?;

    let mut tx = store.begin(op).await?;
    sqlx::query("INSERT INTO orders VALUES ($1, $2)").bind(&item).bind(&charge).execute(&mut *tx).await?;
    tx.emit(RECEIPT.message(&charge, charge.clone())?).await?;
    Ok(tx.complete((StatusCode::CREATED, Json(charge))).await?)
}

fn wire(trial: &Trial<SqliteHarness>) -> (Router, Service<SqliteStore>) {
    let store = trial.harness().sqlite();
    let mut service = Service::new(&trial.engine(), &store, store.clone());
    service.job(RECEIPT, send_receipt);
    let idem = Idempotency::recommended(trial.engine(), |_| Scope::new(42).ok());
    (service.route("POST /", idem.resumable(charge)).with_state(store), service)
}

#[tokio::test]
async fn a_charge_queues_one_receipt() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let table = sqlx::query("CREATE TABLE orders (item text, charge text)");
        table.execute(trial.harness().sqlite().pool()).await?;
        let (router, service) = wire(trial);
        trial.start(service);
        let bank = install(trial.provider("bank"));
        assert_eq!(trial.send(&router, &request(r#""a book""#)).await.status(), 201);
        assert_eq!(bank.ledger(), ["a book"]);

        let mail = install(trial.provider("mail").without_keys());
        assert_eq!(trial.run_queued().await, ["receipt"]);
        assert_eq!(mail.ledger(), ["bank_1"]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_receipt_is_sent_wherever_its_job_fails() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let mail = install(trial.provider("mail").without_keys().allow_repeats());
        let running = trial.start(wire(trial).1);
        trial.run(|| running.job(RECEIPT).run("ch_1", "ch_1".to_owned())).await?;
        assert_matches!(mail.ledger().len(), 1 | 2, "{:?}", mail.ledger());
        Ok(())
    })
    .await;
}
