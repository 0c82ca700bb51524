//! A service with one subscription, whose first renewal the released schedule has queued for day 20.

use std::{sync::Arc, time::Duration};

use idem::{prelude::*, testing::Harness as _};
use idem_test_kit::{Bank, Mood};
use subscriptions::{
    provider::{Bill, Outcome, Provider},
    renewal::Renewal,
    subscription::Due,
};

use super::{
    StoreHarness, corrected, open_store,
    released::{self, Billing, now},
};

pub(super) const HOUR: i64 = 3600;
pub(super) const DAY: i64 = 24 * HOUR;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Recipe {
    Released,
    Corrected,
}

struct Gateway(Bank);

#[async_trait::async_trait]
impl Provider for Gateway {
    async fn charge(&self, key: &ProviderKey, _: &Bill) -> Result<Outcome, Fault> {
        match self.0.pay(key.hex(), key.hex()).await {
            Err(Fault::NotDone(_)) => Ok(None),
            paid => paid.map(|()| Some(key.hex())),
        }
    }

    async fn find(&self, key: &ProviderKey) -> Result<Finding<Outcome>, BoxError> {
        let charge = self.0.books().paid.get(&key.hex()).cloned();
        Ok(charge.map_or(Finding::DidNotHappen, |id| Finding::Happened(Some(id))))
    }
}

pub(super) struct Shop {
    pub(super) billing: Billing,
    /// The job that the relay runs.
    pub(super) deployed: Job<Due, Renewal>,
    recipe: Recipe,
    bank: Bank,
    harness: StoreHarness,
}

/// The key of an attempt in the first period.
pub(super) fn due(attempt: i64) -> Due {
    ("sub".to_owned(), 1, attempt)
}

impl Shop {
    pub(super) async fn open(recipe: Recipe) -> Self {
        let (store, harness) = open_store().await;
        sqlx::raw_sql(released::TABLES).execute(store.pool()).await.unwrap();
        let insert = sqlx::query("INSERT INTO subscriptions VALUES ('sub', 900, true, 1, 0, $1)");
        insert.bind(now() + 20 * DAY).execute(store.pool()).await.unwrap();
        let bank = Bank::default();
        let mut billing = Billing {
            engine: Engine::new(store.clone()),
            store,
            provider: Arc::new(Gateway(bank.clone())),
            paid: released::PAID,
            declined: released::DECLINED,
        };
        released::repair(&billing).await.unwrap();
        if recipe == Recipe::Corrected {
            sqlx::query(corrected::ADD_DECLINES).execute(billing.store.pool()).await.unwrap();
            billing = Billing { paid: corrected::PAID, declined: corrected::DECLINED, ..billing };
        }
        Self { deployed: billing.job(), billing, recipe, bank, harness }
    }

    pub(super) async fn move_renewal(&self, attempt: i64, days: i64) -> Result<bool, BoxError> {
        let due_at = now() + days * DAY;
        match self.recipe {
            Recipe::Released => released::move_renewal(&self.billing, &due(attempt), due_at).await,
            Recipe::Corrected => corrected::move_renewal(&self.billing, &due(attempt), due_at).await,
        }
    }

    pub(super) async fn repair(&self) {
        match self.recipe {
            Recipe::Released => released::repair(&self.billing).await.unwrap(),
            Recipe::Corrected => corrected::repair(&self.billing).await.unwrap(),
        }
    }

    /// Lets time pass, and runs the jobs that are due, with the provider in this mood.
    pub(super) async fn wait(&self, seconds: i64, mood: Mood) {
        self.bank.books().mood = mood;
        self.harness.elapse(Duration::from_secs(seconds.unsigned_abs())).await;
        let shift = sqlx::query("UPDATE subscriptions SET due_at = due_at - $1").bind(seconds);
        shift.execute(self.billing.store.pool()).await.unwrap();
        let relay = Relay::without_publisher(self.billing.store.clone()).job(&self.deployed);
        relay.within(Duration::from_secs(30)).pass().await.unwrap();
    }

    /// Returns the number of rows in the result.
    pub(super) async fn query(&self, sql: &'static str) -> usize {
        sqlx::raw_sql(sql).fetch_all(self.billing.store.pool()).await.unwrap().len()
    }

    pub(super) async fn charges_and_invoices(&self) -> (usize, usize) {
        let invoices = self.query("SELECT 1 FROM invoices").await;
        (self.bank.ledger().len(), invoices)
    }
}
