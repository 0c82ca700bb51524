//! A crash test for each further branch of the service.

use std::assert_matches;

use axum::{Json, Router, extract::Path, http::StatusCode, routing::post};
use idem::BoxError;
use idem::testing::{self, Harness, Quirk, SqliteHarness, Trial, crash_test};
use payments::{deadline::CANCEL, receipt::RECEIPT};
use serde_json::{Value, json};
use tower::ServiceExt as _;

use crate::shop::{is_given_up, providers, request, start};

const PAID: &str = "INSERT INTO payments VALUES ('ch_0', 'a', 500, 0, 'paid', 'o0')";

/// The providers also cancel each charge, except `ch_paid`, which has succeeded.
fn cancelling_providers(trial: &Trial<SqliteHarness>, bank: testing::Provider) -> Router {
    let cancellations = trial.provider("cancellations").without_keys().allow_repeats();
    let cancel = async move |Path(id): Path<String>| match cancellations.call(&id, "cancel").await {
        Ok(_) if id == "ch_paid" => Ok(Json(json!({ "id": id, "status": "succeeded" }))),
        Ok(_) => Ok(Json(json!({ "id": id, "status": "canceled" }))),
        Err(_) => Err(StatusCode::INTERNAL_SERVER_ERROR),
    };
    providers(trial, bank).route("/charges/{id}/cancel", post(cancel))
}

fn payment(order: &str, cents: i64) -> Value {
    json!({ "order": order, "card": "visa", "cents": cents })
}

async fn execute(trial: &Trial<SqliteHarness>, sql: &'static str) -> Result<(), BoxError> {
    sqlx::raw_sql(sql).execute(trial.harness().sqlite().pool()).await?;
    Ok(())
}

/// Returns the cents that are paid and not refunded.
async fn balance(trial: &Trial<SqliteHarness>) -> Result<i64, BoxError> {
    let sql = "SELECT coalesce(sum(cents - refunded), 0) FROM payments WHERE state = 'paid'";
    Ok(sqlx::query_scalar(sql).fetch_one(trial.harness().sqlite().pool()).await?)
}

/// Sends one request through the trial, after a payment of 500 cents. Returns its status and the balance.
async fn send(
    trial: &Trial<SqliteHarness>,
    bank: &testing::Provider,
    (path, body): (&str, Value),
) -> Result<(u16, i64), BoxError> {
    let (router, _running) = start(trial, cancelling_providers(trial, bank.clone())).await?;
    execute(trial, PAID).await?;
    let status = trial.send(&router, &request(path, "k1", body)?).await.status().as_u16();
    Ok((status, balance(trial).await?))
}

#[tokio::test]
async fn a_payment_is_charged_and_booked_once() {
    for (quirk, expected, charges, jobs) in [
        (None, (201, 200), 1, &["receipt"][..]),
        (Some(Quirk::RejectsRepeats), (201, 200), 1, &["receipt"]),
        (Some(Quirk::ReplaysErrors), (201, 200), 1, &["receipt"]),
        (Some(Quirk::Pending), (202, 0), 1, &["cancel payment"]),
        (Some(Quirk::Rejects), (402, 0), 0, &[]),
    ] {
        let mut given_up = 0;
        crash_test(SqliteHarness::start().await, async |trial| {
            let bank = quirk.into_iter().fold(trial.provider("bank"), testing::Provider::with);
            let (router, _running) = start(trial, cancelling_providers(trial, bank.clone())).await?;
            let response = trial.send(&router, &request("/v1/payments", "k1", payment("o1", 200))?).await;
            if is_given_up(trial, &bank, &response).await? {
                given_up += 1;
                return Ok(());
            }
            assert_eq!((response.status().as_u16(), balance(trial).await?), expected);
            assert_eq!(bank.ledger().len(), charges);
            // A declined order is free for another card.
            let orders = sqlx::query_as("SELECT count(*), count(payment) FROM orders");
            let orders: (u8, u8) = orders.fetch_one(trial.harness().sqlite().pool()).await?;
            assert_eq!([orders.0, orders.1].map(usize::from), [charges; 2]);

            assert_eq!(trial.run_queued().await, jobs);
            // Only a pending payment has a deadline, at which its order comes free.
            if quirk == Some(Quirk::Pending) {
                let orders = sqlx::query("SELECT 1 FROM orders");
                assert!(orders.fetch_all(trial.harness().sqlite().pool()).await?.is_empty());
            }
            assert!(trial.run_queued().await.is_empty());
            Ok(())
        })
        .await;
        // A call that stays open for its whole window outlasts `give_up_after` in further trials.
        let stays_open = matches!(quirk, Some(Quirk::ReplaysErrors | Quirk::Rejects));
        assert!(given_up == 1 || stays_open && given_up > 1, "{given_up}");
    }
}

#[tokio::test]
async fn the_charge_of_a_client_that_leaves_is_booked() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let bank = trial.provider("bank");
        let (router, _running) = start(trial, providers(trial, bank.clone())).await?;
        trial.send_and_leave(&router, &request("/v1/payments", "k1", payment("o1", 200))?).await;
        let books = (bank.ledger().len(), balance(trial).await?, trial.run_queued().await.len());
        assert_matches!(books, (0, 0, 0) | (1, 200, 1));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_user_who_changes_before_the_retry_pays_once() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let bank = trial.provider("bank");
        let (router, _running) = start(trial, providers(trial, bank.clone())).await?;
        let request = request("/v1/payments", "k1", payment("o1", 200))?;
        trial.send_once(&router, &request).await;
        execute(trial, "UPDATE users SET email = 'clerk@localhost', role = 'clerk'").await?;
        let response = trial.send(&router, &request).await;
        if !is_given_up(trial, &bank, &response).await? {
            assert_eq!(
                (response.status().as_u16(), bank.ledger().len(), balance(trial).await?),
                (201, 1, 200)
            );
        }
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_second_payment_gets_a_receipt_of_its_own() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let bank = trial.provider("bank");
        let (router, _running) = start(trial, providers(trial, bank.clone())).await?;
        let first = trial.send(&router, &request("/v1/payments", "k1", payment("o1", 200))?).await;
        if is_given_up(trial, &bank, &first).await? {
            return Ok(());
        }
        assert_eq!(first.status(), 201);
        assert_eq!(trial.run_queued().await, ["receipt"]);

        let second = request("/v1/payments", "k2", payment("o2", 300))?;
        assert_eq!(router.oneshot(second).await?.status(), 201);
        assert_eq!(trial.run_queued().await, ["receipt"]);
        assert_eq!((balance(trial).await?, trial.provider("mail").ledger().len()), (500, 2));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_refund_is_made_once_or_released() {
    for (declines, expected) in [(false, (201, 300)), (true, (402, 500))] {
        crash_test(SqliteHarness::start().await, async |trial| {
            let bank = trial.provider("bank").without_keys();
            let bank = if declines { bank.declining() } else { bank };
            assert_eq!(send(trial, &bank, ("/v1/payments/ch_0/refunds", json!(200))).await?, expected);
            assert_eq!(bank.ledger().len(), usize::from(!declines));
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_second_partial_refund_is_not_taken_for_the_first() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let bank = trial.provider("bank").without_keys();
        let (router, _running) = start(trial, providers(trial, bank.clone())).await?;
        execute(trial, PAID).await?;
        let refund = |key| request("/v1/payments/ch_0/refunds", key, json!(200));
        assert_eq!(router.clone().oneshot(refund("first")?).await?.status(), 201);
        assert_eq!(trial.send(&router, &refund("second")?).await.status(), 201);
        assert_eq!((bank.ledger().len(), balance(trial).await?), (2, 100));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn the_whole_balance_is_refunded_and_no_cent_more() {
    for (cents, expected, refunds) in [(500, (201, 0), 1), (501, (422, 500), 0)] {
        crash_test(SqliteHarness::start().await, async |trial| {
            let bank = trial.provider("bank").without_keys();
            assert_eq!(send(trial, &bank, ("/v1/payments/ch_0/refunds", json!(cents))).await?, expected);
            assert_eq!(bank.ledger().len(), refunds);
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_receipt_is_mailed_wherever_its_job_fails() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let (_router, running) = start(trial, providers(trial, trial.provider("bank"))).await?;
        execute(trial, PAID).await?;
        trial.run(|| running.job(RECEIPT).run("ch_0", "ch_0".to_owned())).await?;
        let mails = trial.provider("mail").ledger();
        assert_matches!(mails.len(), 1 | 2, "{mails:?}");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn an_abandoned_payment_is_cancelled_and_frees_its_order() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let (_router, running) = start(trial, cancelling_providers(trial, trial.provider("bank"))).await?;
        execute(trial, "INSERT INTO payments VALUES ('ch_0', 'a', 500, 0, 'pending', 'o0')").await?;
        execute(trial, "INSERT INTO orders VALUES ('a', 'o0', 'ch_0')").await?;
        trial.run(|| running.job(CANCEL).run("ch_0", "ch_0".to_owned())).await?;

        let rows = sqlx::query_as("SELECT state, (SELECT count(*) FROM orders) FROM payments");
        let (state, orders): (String, u8) = rows.fetch_one(trial.harness().sqlite().pool()).await?;
        assert_eq!(
            (&*state, orders, trial.provider("cancellations").ledger().is_empty()),
            ("failed", 0, false)
        );
        assert!(trial.run_queued().await.is_empty());
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_payment_whose_webhook_is_lost_is_booked_at_its_deadline() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let (_router, running) = start(trial, cancelling_providers(trial, trial.provider("bank"))).await?;
        execute(trial, "INSERT INTO payments VALUES ('ch_paid', 'a', 500, 0, 'pending', 'o0')").await?;
        execute(trial, "INSERT INTO orders VALUES ('a', 'o0', 'ch_paid')").await?;
        trial.run(|| running.job(CANCEL).run("ch_paid", "ch_paid".to_owned())).await?;

        let sql = "SELECT state, topic FROM payments, idempotency_key_outbox WHERE topic LIKE 'payment.%'";
        let booked: Vec<(String, String)> =
            sqlx::query_as(sql).fetch_all(trial.harness().sqlite().pool()).await?;
        assert_eq!(booked, [("paid".into(), "payment.paid".into())]);
        assert_eq!(trial.run_queued().await, ["receipt"]);
        Ok(())
    })
    .await;
}
