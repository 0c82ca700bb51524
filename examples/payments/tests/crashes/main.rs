mod branches;
mod shop;

use idem::testing::{Harness, SqliteHarness, crash_test};
use serde_json::json;

#[tokio::test]
async fn a_payment_is_charged_booked_and_mailed_once() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let bank = trial.provider("bank");
        let (router, _running) = shop::start(trial, shop::providers(trial, bank.clone())).await?;
        let payment = json!({ "order": "o1", "card": "visa", "cents": 200 });
        let response = trial.send(&router, &shop::request("/v1/payments", "k1", payment)?).await;

        if shop::is_given_up(trial, &bank, &response).await? {
            return Ok(());
        }
        assert_eq!(response.status(), 201);
        assert_eq!(bank.ledger().len(), 1);
        let paid = sqlx::query_scalar("SELECT cents FROM payments WHERE state = 'paid'");
        let paid: Vec<i64> = paid.fetch_all(trial.harness().sqlite().pool()).await?;
        assert_eq!(paid, [200]);
        assert_eq!(trial.run_queued().await, ["receipt"]);
        assert_eq!(trial.provider("mail").ledger().len(), 1);
        Ok(())
    })
    .await;
}
