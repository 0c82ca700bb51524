//! Each call is paid and declined. `crash_test` adds its refusal, its lost reply, and a kill at every point.

use std::{sync::Arc, time::Duration};

use axum::{Router, http::Request};
use idem::{
    prelude::*,
    testing::{Harness as _, Provider, Trial, crash_test},
};
use tower::ServiceExt as _;

use super::{
    Harness, STORE_OF,
    app::{App, create_tables, wire},
    harness,
};

const ROWS: &str = "
    INSERT INTO orders VALUES ('new', 'ann', 'sofa', 90000, 'open', NULL, 0),
        ('old', 'ann', 'sofa', 90000, 'paid', 'ch_0', 0);
    INSERT INTO refunds VALUES ('r1', 'ann', 'old', 500, 'open', NULL)";
const ORDER: &str = "SELECT state || ' ' || coalesce(charge, '-') FROM orders WHERE id = 'new'";
const REFUND: &str = "SELECT refunds.state || ' ' || coalesce(refund, '-') || ' ' || refunded
    FROM refunds JOIN orders ON orders.id = order_id";
const UNDECIDED: &str =
    "SELECT state || ' ' || (SELECT count(*) FROM payments WHERE NOT declined) FROM orders WHERE id = 'new'";

async fn start(trial: &Trial<Harness>, declines: bool) -> Result<(Router, Provider), BoxError> {
    let store = STORE_OF(trial.harness());
    create_tables(&store).await?;
    sqlx::raw_sql(ROWS).execute(store.pool()).await?;
    let bank = if declines { trial.provider("bank").declining() } else { trial.provider("bank") };
    Ok((shop(trial, &bank), bank))
}

fn shop(trial: &Trial<Harness>, bank: &Provider) -> Router {
    let app = App { store: STORE_OF(trial.harness()), provider: Arc::new(bank.clone()) };
    let (router, service) = wire(trial.engine(), Policy::default(), app);
    trial.start(service);
    router
}

fn request(row: &str) -> Result<Request<String>, BoxError> {
    let request = Request::post(format!("{row}/payment")).header("authorization", "Bearer ann");
    let request = request.header("idempotency-key", "key-1").header("content-type", "application/json");
    Ok(request.body(r#"{"card": "visa"}"#.to_owned())?)
}

/// Returns the provider's ledger, and the row that the query describes.
async fn books(trial: &Trial<Harness>, bank: &Provider, query: &'static str) -> Result<String, BoxError> {
    let row: String = sqlx::query_scalar(query).fetch_one(STORE_OF(trial.harness()).pool()).await?;
    Ok(format!("[{}] {row}", bank.ledger().join(", ")))
}

#[tokio::test]
async fn an_order_is_paid_once_or_open_again() {
    for (declines, expected) in [(false, (201, "[charges 90000] paid bank_1")), (true, (402, "[] open -"))] {
        let mut given_up = 0;
        crash_test(harness().await, async |trial| {
            let (router, bank) = start(trial, declines).await?;
            let response = trial.send(&router, &request("/orders/new")?).await;
            let is_given_up = String::from_utf8_lossy(response.body()).contains("was unavailable");
            given_up += usize::from(is_given_up);
            let expected = if is_given_up { (402, "[] open -") } else { expected };
            assert_eq!((response.status().as_u16(), &*books(trial, &bank, ORDER).await?), expected);
            Ok(())
        })
        .await;
        assert_eq!(given_up, 1, "one trial refuses the call until its deadline");
    }
}

#[tokio::test]
async fn a_closed_tab_leaves_no_order_reserved() {
    crash_test(harness().await, async |trial| {
        let (router, bank) = start(trial, false).await?;
        trial.send_and_leave(&router, &request("/orders/new")?).await;
        let books = books(trial, &bank, ORDER).await?;
        assert!(["[charges 90000] paid bank_1", "[] open -"].contains(&&*books), "{books}");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_refund_is_paid_once_or_released_with_its_amount() {
    for (declines, expected) in
        [(false, (201, "[refunds 500] paid bank_1 500")), (true, (402, "[] open - 0"))]
    {
        crash_test(harness().await, async |trial| {
            let (router, bank) = start(trial, declines).await?;
            let status = trial.send(&router, &request("/refunds/r1")?).await.status().as_u16();
            assert_eq!((status, &*books(trial, &bank, REFUND).await?), expected);
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn under_repeatable_an_order_is_paid_once() {
    crash_test(harness().await, async |trial| {
        let (router, bank) = start(trial, false).await?;
        assert_eq!(trial.send(&router, &request("/repeatable/new")?).await.status(), 201);
        assert_eq!(books(trial, &bank, ORDER).await?, "[charges 90000] paid bank_1");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn under_repeatable_a_declined_order_can_be_paid_later() {
    crash_test(harness().await, async |trial| {
        let (router, bank) = start(trial, true).await?;
        // `send` waits for a stored response, and `repeatable` stores no 402.
        trial.send_once(&router, &request("/repeatable/new")?).await;
        trial.harness().elapse(Duration::from_mins(2)).await;
        assert_eq!(router.oneshot(request("/repeatable/new")?).await?.status(), 402);
        assert_eq!(books(trial, &bank, UNDECIDED).await?, "[] open 0");

        let paying = shop(trial, &trial.provider("bank"));
        assert_eq!(trial.send(&paying, &request("/repeatable/new")?).await.status(), 201);
        assert_eq!(books(trial, &bank, ORDER).await?, "[charges 90000] paid bank_1");
        Ok(())
    })
    .await;
}
