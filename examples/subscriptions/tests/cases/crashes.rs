//! Each route and each job fails at every point.

use std::sync::Arc;

use async_trait::async_trait;
use chrono::Utc;
use idem::testing::{self, ProviderError, Quirk, Trial, crash_test};
use idem::{prelude::*, service::Running};
use serde_json::{Value, json};

use super::customer::{Customer, move_to_day, request};
use super::shop::{add_subscription, days, execute, first_due, invoiced_periods};
use crate::provider::{Bill, Outcome, Provider};
use crate::renewal::{RENEWAL, Renewal};
use crate::subscription::{Due, TABLES};
use crate::{Store, StoreHarness, harness, store_of};
use crate::{app::App, repair::BOOK_BY_HAND, wiring::wire};

struct Fake(testing::Provider);

#[async_trait]
impl Provider for Fake {
    async fn charge(&self, key: &ProviderKey, bill: &Bill) -> Result<Outcome, Fault> {
        match self.0.call(key, format!("{} for period {}", bill.cents, bill.period)).await {
            Ok(id) => Ok(Some(id)),
            Err(ProviderError::Declined) => Ok(None),
            Err(ProviderError::Refused) => Err(Fault::not_done("429")),
            Err(other) => Err(Fault::unknown(other)),
        }
    }

    async fn find(&self, key: &ProviderKey) -> Result<Finding<Outcome>, BoxError> {
        Ok(self.0.find(key).map_or(Finding::DidNotHappen, |id| Finding::Happened(Some(id))))
    }
}

pub async fn start(trial: &Trial<StoreHarness>, bank: testing::Provider) -> (Store, Customer, Running) {
    let store = store_of(trial.harness());
    execute(&store, TABLES).await;
    let app = App { engine: trial.engine(), store: store.clone(), provider: Arc::new(Fake(bank)) };
    let (router, service) = wire(app);
    (store, Customer::new(&router, "ann"), trial.start(service))
}

pub async fn assert_paid(trial: &Trial<StoreHarness>, periods: &[i64]) {
    let charges: Vec<_> = periods.iter().map(|period| format!("900 for period {period}")).collect();
    assert_eq!(trial.provider("bank").ledger(), charges);
    assert_eq!(invoiced_periods(&store_of(trial.harness())).await, periods);
}

#[tokio::test]
async fn a_new_subscription_has_one_job() {
    crash_test(harness().await, async |trial| {
        let (_, ann, _) = start(trial, trial.provider("bank")).await;
        assert_eq!(trial.send(&ann.router, &request("/subscription", &Value::Null)).await.status(), 201);
        assert_eq!(trial.run_queued().await, ["renewal"]);
        assert_paid(trial, &[1]).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_pause_ends_the_chain() {
    crash_test(harness().await, async |trial| {
        let (store, ann, _) = start(trial, trial.provider("bank")).await;
        add_subscription(&store, days(20)).await;
        let pause = request("/subscription/pause", &Value::Null);
        assert_eq!(trial.send(&ann.router, &pause).await.status(), 200);
        assert_eq!(trial.run_queued().await, ["renewal"]);
        assert!(trial.run_queued().await.is_empty());
        assert_paid(trial, &[]).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn each_change_is_made_once() {
    for action in [move_to_day(25), json!("pay_now"), json!("revive")] {
        let change = json!({ "period": 1, "version": 0, "action": action });
        crash_test(harness().await, async |trial| {
            let (store, ann, _) = start(trial, trial.provider("bank")).await;
            add_subscription(&store, days(20)).await;
            if action == "revive" {
                execute(&store, "UPDATE subscriptions SET active = false").await;
            }
            assert_eq!(
                trial.send(&ann.router, &request("/subscription/changes", &change)).await.status(),
                200
            );
            assert_eq!(ann.look().await["version"], 1);
            assert_eq!(trial.run_queued().await, ["renewal", "renewal"]);
            assert_paid(trial, &[1]).await;
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_move_that_nobody_retries_leaves_the_old_or_the_new_renewal() {
    let change = json!({ "period": 1, "version": 0, "action": move_to_day(25) });
    crash_test(harness().await, async |trial| {
        let (store, ann, _) = start(trial, trial.provider("bank")).await;
        add_subscription(&store, days(20)).await;
        trial.send_and_leave(&ann.router, &request("/subscription/changes", &change)).await;
        trial.run_queued().await;
        assert_paid(trial, &[1]).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_renewal_has_one_charge_one_invoice_and_one_successor() {
    for quirk in [None, Some(Quirk::RejectsRepeats)] {
        crash_test(harness().await, async |trial| {
            let bank = quirk.into_iter().fold(trial.provider("bank"), testing::Provider::with);
            let (store, _, running) = start(trial, bank).await;
            add_subscription(&store, days(0)).await;
            assert_eq!(
                trial.run(|| running.job(RENEWAL).run(first_due(), first_due())).await?,
                Renewal::Paid
            );
            assert_eq!(trial.run_queued().await, ["renewal"]);
            assert_paid(trial, &[1, 2]).await;
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_loop_over_due_rows_books_each_charge_although_the_price_changes_and_the_customer_leaves() {
    const DUE: &str = "SELECT id, period, version FROM subscriptions WHERE active AND due_at <= $1";
    crash_test(harness().await, async |trial| {
        let (store, ann, running) = start(trial, trial.provider("bank")).await;
        add_subscription(&store, days(0)).await;
        let renew_all = async || {
            let rows = sqlx::query_as::<_, Due>(DUE).bind(Utc::now().timestamp());
            for due in rows.fetch_all(store.pool()).await.unwrap() {
                _ = running.job(RENEWAL).run(due.clone(), due).await;
            }
        };
        trial.run_once(renew_all).await;
        execute(&store, "UPDATE subscriptions SET cents = 1200, active = false").await;
        trial.run(renew_all).await;
        let row = ann.look().await;
        assert_eq!(row["charging"], false);
        assert_paid(trial, if row["period"] == 1 { &[] } else { &[1] }).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_decline_is_counted_once_and_tried_again() {
    crash_test(harness().await, async |trial| {
        let (store, ann, running) = start(trial, trial.provider("bank").declining()).await;
        add_subscription(&store, days(0)).await;
        trial.run(|| running.job(RENEWAL).run(first_due(), first_due())).await?;
        assert_eq!(ann.look().await["declines"], 1);
        assert_eq!(trial.run_queued().await, ["renewal"]);
        assert_paid(trial, &[]).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_job_of_an_older_version_does_nothing() {
    crash_test(harness().await, async |trial| {
        let (store, _, running) = start(trial, trial.provider("bank")).await;
        add_subscription(&store, days(0)).await;
        execute(&store, "UPDATE subscriptions SET version = 1").await;
        assert_eq!(trial.run(|| running.job(RENEWAL).run(first_due(), first_due())).await?, Renewal::NotDue);
        assert!(trial.run_queued().await.is_empty());
        assert_paid(trial, &[]).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_booking_by_hand_has_one_invoice_and_one_successor() {
    crash_test(harness().await, async |trial| {
        let (store, _, running) = start(trial, trial.provider("bank")).await;
        add_subscription(&store, days(0)).await;
        execute(&store, "UPDATE subscriptions SET charging = true").await;
        let found = (first_due(), Some("ch_1".to_owned()));
        trial.run(|| running.job(BOOK_BY_HAND).run(first_due(), found.clone())).await?;
        trial.run_queued().await;
        assert_eq!(trial.provider("bank").ledger(), ["900 for period 2"]);
        assert_eq!(invoiced_periods(&store).await, [1, 2]);
        Ok(())
    })
    .await;
}
