//! "Refunds" in docs/guides/handlers.md. `.ci/docs` checks that the page quotes this file.

use std::time::Duration;

use axum::{Json, extract::State, http::StatusCode};
use idem::{prelude::*, testing::crash_test};

use super::{Store as SqliteStore, keys, with_tables};
use crate::{
    manual::recipes::providers::{charge_card, install, refund_charge},
    rig::{app, request},
};

async fn buy_a_seat(mut op: Operation, State(store): State<SqliteStore>) -> Result<Reply, Problem> {
    let keyed = Effect::keyed(Duration::from_hours(6));
    let Some(charge) = op.effect("charge", keyed, async |key| charge_card(4000, key).await).await? else {
        return Err(Problem::new(StatusCode::PAYMENT_REQUIRED, "Your card was declined."));
    };

    // Every run gets this step's result, so a retry finishes the refund even if the seat has come free.
    let seats_taken = store.step(&mut op, "take seat", async |tx| {
        let take = sqlx::query("UPDATE seats SET charge = $1 WHERE id = 7 AND charge IS NULL");
        Ok(take.bind(&charge).execute(&mut **tx).await?.rows_affected())
    });
    if seats_taken.await? == 1 {
        return Ok(op.complete((StatusCode::CREATED, Json(charge))).await?);
    }

    let refund = op.effect("refund", keyed, async |key| refund_charge(&charge, key).await).await?;
    let mut tx = store.begin(op).await?;
    let message = if refund.is_some() {
        "Sold out. Your card was refunded."
    } else {
        let owe = sqlx::query("INSERT INTO refunds_owed (charge) VALUES ($1)");
        owe.bind(&charge).execute(&mut *tx).await?;
        "Sold out. Your refund is outstanding, and we will contact you."
    };
    Ok(tx.complete((StatusCode::CONFLICT, Json(message))).await?)
}

const TABLES: &str = "CREATE TABLE seats (id bigint, charge text); INSERT INTO seats VALUES (7, NULL);
    CREATE TABLE refunds_owed (charge text)";

/// Lets another customer buy the seat, or give it back.
async fn set_seat(store: &SqliteStore, is_sold: bool) {
    let set = sqlx::query("UPDATE seats SET charge = $1 WHERE charge IS NULL OR charge = 'other'");
    set.bind(is_sold.then_some("other")).execute(store.pool()).await.unwrap();
}

async fn charges(store: &SqliteStore, sql: &'static str) -> Vec<String> {
    sqlx::query_scalar(sql).fetch_all(store.pool()).await.unwrap()
}

const SEATED: &str = "SELECT charge FROM seats WHERE charge <> 'other'";
const OWED: &str = "SELECT charge FROM refunds_owed";

#[tokio::test]
async fn a_declined_card_gets_no_seat() {
    crash_test(keys().await, async |trial| {
        let store = with_tables(trial.harness(), TABLES).await;
        let [charge, refund] = install(trial, ["charge", "refund"], &["charge"]);
        let app = app(trial, &State(store.clone()), buy_a_seat);
        assert_eq!(trial.send(&app, &request("{}")).await.status(), 402);
        assert_eq!([charge.ledger(), refund.ledger(), charges(&store, SEATED).await], [[""; 0]; 3]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_declined_refund_is_booked_as_owed() {
    crash_test(keys().await, async |trial| {
        let store = with_tables(trial.harness(), TABLES).await;
        let [charge, _] = install(trial, ["charge", "refund"], &["refund"]);
        set_seat(&store, true).await;
        let response = trial.send(&app(trial, &State(store.clone()), buy_a_seat), &request("{}")).await;
        assert_eq!(response.status(), 409);
        assert_eq!(response.body(), r#""Sold out. Your refund is outstanding, and we will contact you.""#);
        assert_eq!([charge.ledger(), charges(&store, OWED).await], [["4000"], ["charge_1"]]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_seat_may_be_sold_or_come_free_before_the_retry() {
    for (at_first, later) in [(false, false), (true, true), (true, false), (false, true)] {
        crash_test(keys().await, async |trial| {
            let store = with_tables(trial.harness(), TABLES).await;
            let [charge, refund] = install(trial, ["charge", "refund"], &[]);
            let app = app(trial, &State(store.clone()), buy_a_seat);
            set_seat(&store, at_first).await;
            trial.send_once(&app, &request("{}")).await;
            set_seat(&store, later).await;
            let response = trial.send(&app, &request("{}")).await;
            let (seated, refunded) = (charges(&store, SEATED).await, refund.ledger());
            if response.status() == 201 {
                assert!(!(at_first && later), "the seat was never free");
                assert_eq!((seated, refunded.len()), (vec!["charge_1".to_owned()], 0));
            } else {
                assert!(at_first || later, "the seat was always free");
                assert_eq!(response.body(), r#""Sold out. Your card was refunded.""#);
                assert_eq!((seated.len(), refunded), (0, vec!["charge_1".to_owned()]));
            }
            assert_eq!(charge.ledger(), ["4000"]);
            assert_eq!(charges(&store, OWED).await, [""; 0]);
            Ok(())
        })
        .await;
    }
}
