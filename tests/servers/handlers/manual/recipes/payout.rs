//! The job that docs/guides/jobs.md begins with, and the parts of `examples/queued_job.rs` that it needs.

use std::time::Duration;

use idem::{
    prelude::*,
    testing::{Provider, ProviderError, Quirk, crash_test},
};
use serde::{Deserialize, Serialize};

use super::{Store, keys, with_tables};

handlers_of!("jobs");

const KEYED: Effect = Effect::keyed(Duration::from_hours(6));
const ADD_TRANSFER: &str = "INSERT INTO transfers VALUES ($1, $2)";

#[derive(Serialize, Deserialize)]
struct Payout {
    id: String,
    cents: i64,
}

#[derive(Clone)]
struct App {
    store: Store,
    bank: Bank,
}

#[derive(Clone)]
struct Bank(Provider);

enum BankError {
    /// This bank's only way to decline.
    Rejected,
    Other,
}

impl Bank {
    async fn pay(&self, cents: i64, key: String) -> Result<(), BankError> {
        match self.0.call(key, cents).await {
            Ok(_) => Ok(()),
            Err(ProviderError::Rejected) => Err(BankError::Rejected),
            Err(_) => Err(BankError::Other),
        }
    }
}

#[tokio::test]
async fn a_payout_is_booked_as_paid_only_if_the_bank_has_paid_it() {
    for (quirk, is_paid) in [(None, true), (Some(Quirk::RejectsRepeats), true), (Some(Quirk::Rejects), false)]
    {
        crash_test(keys().await, async |trial| {
            let table = "CREATE TABLE transfers (payout text, is_paid boolean)";
            let store = with_tables(trial.harness(), table).await;
            let bank = quirk.into_iter().fold(trial.provider("bank"), Provider::with);
            let app = App { store: store.clone(), bank: Bank(bank.clone()) };
            let mut service = Service::new(&trial.engine(), &store, app);
            service.job(PAYOUT, pay_out);
            // No repeat learns the outcome from a bank that rejects it.
            service.reconcile(EffectName::<bool>::new("pay"), async |open, app: App| {
                let found = app.bank.0.find(&open.case.provider_key);
                Ok(if found.is_some() { Finding::Happened(true) } else { Finding::DidNotHappen })
            });
            let running = trial.start(service);
            trial.run(|| running.job(PAYOUT).run("p1", Payout { id: "p1".to_owned(), cents: 500 })).await?;
            let booked: Vec<bool> =
                sqlx::query_scalar("SELECT is_paid FROM transfers").fetch_all(store.pool()).await?;
            assert_eq!((booked, bank.ledger().len()), (vec![is_paid], usize::from(is_paid)));
            Ok(())
        })
        .await;
    }
}
