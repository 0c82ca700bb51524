//! The steps for operators in the README of `examples/subscriptions`, on its service.

#![expect(clippy::disallowed_methods, reason = "a renewal needs a time of day")]

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use idem::{
    BoxError, Engine, Fault,
    prelude::{Finding, ProviderKey},
};
use idem_test_kit::{Bank, Mood};
use subscriptions::{
    Store,
    app::App,
    provider::{Bill, Outcome, Provider},
    renewal::renewal_at,
    subscription::TABLES,
    wiring::wire,
};

use super::{block, paste};

const RUNBOOK: &str = include_str!("../../../../examples/subscriptions/README.md");
const WRONG_PRICE: &str = "Renewals that are due soon have a wrong price";
const STOP: &str = "A customer stops a subscription";

const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);

/// Its ledger has the account and the cents of each charge. A mood lasts for one call.
struct Gateway(Bank);

#[async_trait]
impl Provider for Gateway {
    async fn charge(&self, key: &ProviderKey, bill: &Bill) -> Result<Outcome, Fault> {
        let what = format!("{} {}", bill.account, bill.cents);
        let paid = self.0.pay(key.hex(), what.clone()).await;
        assert_eq!(self.0.books().paid.get(&key.hex()), Some(&what), "a repeat has another bill");
        self.0.books().mood = Mood::Pays;
        paid.map(|()| Some(key.hex()))
    }

    async fn find(&self, _: &ProviderKey) -> Result<Finding<Outcome>, BoxError> {
        unreachable!("only the relay runs")
    }
}

struct Billing {
    app: App,
    bank: Bank,
    folder: tempfile::TempDir,
}

impl Billing {
    /// Each subscription has its id, its cents and the time until its renewal.
    async fn with(subscriptions: &[(&str, i64, Duration)]) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let store =
            Store::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await.expect("a store");
        store.migrate().await.expect("idem's tables");
        sqlx::raw_sql(TABLES).execute(store.pool()).await.expect("the example's tables");
        let mut tx = store.pool().begin().await.expect("a transaction");
        for &(id, cents, due_in) in subscriptions {
            let due_at = (SystemTime::now() + due_in).into();
            let renewal = renewal_at(&(id.to_owned(), 1, 0), due_at).expect("a message");
            let insert =
                sqlx::query("INSERT INTO subscriptions (id, account, cents, due_at) VALUES ($1, $1, $2, $3)");
            insert.bind(id).bind(cents).bind(due_at.timestamp()).execute(&mut *tx).await.expect("a row");
            store.outbox().add(&mut tx, renewal).await.expect("queued");
        }
        tx.commit().await.expect("committed");
        let bank = Bank::default();
        let app =
            App { engine: Engine::new(store.clone()), store, provider: Arc::new(Gateway(bank.clone())) };
        Self { app, bank, folder }
    }

    /// Lets time pass for the jobs, and runs those that are due.
    async fn wait(&self, time: Duration) {
        self.app.store.__elapse(time).await.expect("moved");
        let (_, service) = wire(self.app.clone());
        let (_, _, relay) = service.start_in_trial();
        relay.expect("a relay").within(Duration::from_secs(30)).pass().await.expect("a pass");
    }

    async fn lose_next_reply_after(&self, time: Duration) {
        self.bank.books().mood = Mood::HidesPayment;
        self.wait(time).await;
    }

    async fn run(&self, command: &str) -> String {
        let said = paste(self.folder.path(), command).await;
        assert_eq!(said.error, "");
        said.text
    }

    /// Runs the SQL of a story, and returns the ids of the changed rows that are charging.
    async fn update(&self, story: &str) -> Vec<String> {
        let update = sqlx::query_as::<_, (String, bool)>(block(RUNBOOK, story, "sql"));
        let rows = update.fetch_all(self.app.store.pool()).await.expect("updated");
        rows.into_iter().filter_map(|(id, charging)| charging.then_some(id)).collect()
    }

    /// Returns the charges, and checks that there are as many invoices.
    async fn paid(&self) -> Vec<String> {
        let invoices =
            sqlx::query("SELECT 1 FROM invoices").fetch_all(self.app.store.pool()).await.expect("rows");
        let charges = self.bank.ledger();
        assert_eq!(invoices.len(), charges.len(), "{charges:?}");
        charges
    }
}

#[tokio::test]
async fn a_corrected_price_is_charged_and_every_subscription_goes_on() {
    let billing = Billing::with(&[
        ("begun", 9000, HOUR),
        ("soon", 9000, DAY),
        ("later", 9000, 9 * DAY),
        ("right", 500, 9 * DAY),
    ])
    .await;
    billing.lose_next_reply_after(2 * HOUR).await;

    let listed = billing.run(block(RUNBOOK, WRONG_PRICE, "sh")).await;
    assert_eq!(["scheduled", "failing"].map(|state| listed.matches(state).count()), [1, 1], "{listed}");
    assert_eq!(billing.update(WRONG_PRICE).await, ["begun"]);

    billing.wait(HOUR).await;
    billing.wait(10 * DAY).await;
    assert_eq!(billing.paid().await, ["begun 9000", "later 900", "right 500", "soon 900"]);
    assert_eq!(billing.run("idem jobs").await.matches("scheduled").count(), 4);
}

#[tokio::test]
async fn a_stopped_subscription_ends_without_a_charge() {
    let billing = Billing::with(&[("sub_1", 900, DAY), ("sub_10", 900, DAY)]).await;
    assert_eq!(billing.update(STOP).await, [""; 0]);
    let find = block(RUNBOOK, STOP, "sh");
    assert_eq!(billing.run(find).await.matches("scheduled").count(), 1);

    billing.wait(2 * DAY).await;
    assert_eq!(billing.paid().await, ["sub_10 900"]);
    assert!(!billing.run(find).await.contains("Queued jobs"));
}

#[tokio::test]
async fn a_stop_during_a_charge_books_that_charge_and_no_later_one() {
    let billing = Billing::with(&[("sub_1", 900, HOUR)]).await;
    billing.lose_next_reply_after(2 * HOUR).await;
    assert_eq!(billing.update(STOP).await, ["sub_1"]);
    assert!(billing.run(block(RUNBOOK, STOP, "sh")).await.contains("failing"));

    billing.wait(HOUR).await;
    billing.wait(40 * DAY).await;
    assert_eq!(billing.paid().await, ["sub_1 900"]);
    assert!(billing.run("idem jobs").await.contains("No queued job"));
}
