//! The rule of docs/guides/handlers.md for a charge whose closure returns an unknown outcome as a value.

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

use axum::{Router, extract::State};
use idem::{
    Delayed,
    prelude::*,
    testing::{Provider, ProviderError, Trial, crash_test},
};
use serde::{Deserialize, Serialize};

use super::{Keys, Store, keys, with_tables};
use crate::rig::{A_DAY, Answer, idem, rejected, request};

/// Its input is the provider key of the charge.
const SETTLE: JobName<String, (), Delayed> = JobName::new("settle").longest_delay(Duration::from_hours(1));

#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    None,
    BooksAsPaid,
    Releases,
    NothingSettles,
}

#[derive(Clone)]
struct Shop {
    store: Store,
    bank: Provider,
    mistake: Mistake,
}

#[derive(Serialize, Deserialize)]
enum Charge {
    Paid,
    Declined,
    Unknown { key: String },
}

async fn pay(mut op: Operation, State(shop): State<Shop>) -> Answer {
    let reserve = sqlx::query("UPDATE orders SET state = 'reserved' WHERE state = 'open'");
    shop.store
        .step(&mut op, "reserve", async |tx| Ok(reserve.execute(&mut **tx).await?.rows_affected()))
        .await?;
    let charge = op.effect("charge", A_DAY, async |key| match shop.bank.call(&key, "5 EUR").await {
        Ok(_) => Ok(Charge::Paid),
        Err(ProviderError::Declined) => Ok(Charge::Declined),
        Err(error @ ProviderError::Refused) => Err(Fault::not_done(error)),
        Err(_) => Ok(Charge::Unknown { key: key.hex() }),
    });
    let charge = charge.await?;
    let mut tx = shop.store.begin(op).await?;
    let (state, status) = match (charge, shop.mistake) {
        (Charge::Paid, _) | (Charge::Unknown { .. }, Mistake::BooksAsPaid) => ("paid", 201),
        (Charge::Declined, _) | (Charge::Unknown { .. }, Mistake::Releases) => ("open", 402),
        (Charge::Unknown { .. }, Mistake::NothingSettles) => ("pending", 202),
        (Charge::Unknown { key }, Mistake::None) => {
            // By then the call can no longer arrive.
            let later = SystemTime::now() + Duration::from_mins(10);
            tx.emit(SETTLE.message_at(&key, key.clone(), later)?).await?;
            ("pending", 202)
        }
    };
    sqlx::query("UPDATE orders SET state = $1").bind(state).execute(&mut *tx).await?;
    Ok(tx.complete(StoredResponse::new(status, state)?).await?.into())
}

async fn settle(op: Operation, shop: Shop, key: String) -> Result<(), BoxError> {
    let state = if shop.bank.find(key).is_some() { "paid" } else { "open" };
    let mut tx = shop.store.begin(op).await?;
    sqlx::query("UPDATE orders SET state = $1 WHERE state = 'pending'").bind(state).execute(&mut *tx).await?;
    Ok(tx.finish(()).await?)
}

/// Returns the client's status, after checking that the order ends as paid exactly if the card was charged.
async fn buy(trial: &Trial<Keys>, declines: bool, mistake: Mistake) -> Result<u16, BoxError> {
    let table = "CREATE TABLE orders (state text); INSERT INTO orders VALUES ('open')";
    let store = with_tables(trial.harness(), table).await;
    let bank = trial.provider("bank").allow_unknown_outcomes();
    let bank = if declines { bank.declining() } else { bank };
    let shop = Shop { store: store.clone(), bank: bank.clone(), mistake };
    let mut service = Service::new(&trial.engine(), &store, shop.clone());
    service.job(SETTLE, settle);
    let app: Router = service.route("POST /", idem(trial).resumable(pay)).with_state(shop);
    trial.start(service);

    let status = trial.send(&app, &request("{}")).await.status().as_u16();
    trial.run_queued().await;
    let state: String = sqlx::query_scalar("SELECT state FROM orders").fetch_one(store.pool()).await?;
    let charges = bank.ledger().len();
    let expected = if declines { ("open", 0) } else { ("paid", 1) };
    assert_eq!((state.as_str(), charges), expected, "the order is {state} after {charges} charges");
    Ok(status)
}

#[tokio::test]
async fn a_job_settles_the_charge_that_was_booked_as_pending() {
    for (declines, expected) in [(false, [201, 202]), (true, [202, 402])] {
        let mut statuses = BTreeSet::new();
        crash_test(keys().await, async |trial| {
            statuses.insert(buy(trial, declines, Mistake::None).await?);
            Ok(())
        })
        .await;
        assert_eq!(Vec::from_iter(statuses), expected);
    }
}

#[tokio::test]
async fn each_condition_of_the_rule_is_needed() {
    for (mistake, declines, story) in [
        (Mistake::BooksAsPaid, true, "…the order is paid after 0 charges"),
        (Mistake::Releases, false, "…the order is open after 1 charges"),
        (Mistake::NothingSettles, false, "…the order is pending after 1 charges"),
    ] {
        rejected(keys().await, story, async |trial| buy(trial, declines, mistake).await.map(drop)).await;
    }
}
