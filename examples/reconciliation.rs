//! A bank without idempotency keys: a lost response leaves the transfer in doubt, until the worker has asked
//! the bank. Then the worker books the transfer, and nothing is paid twice.
//!
//! ```text
//! cargo run --example reconciliation
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

use std::{io, sync::Arc, time::Duration};

use idem::{prelude::*, service::Service, worker::OpenEffect};
use tokio::sync::Mutex;

const PAYOUT: JobName<i64, String> = JobName::new("payout");
/// The work and the reconciliation share this name, so both have the same type of result: the transfer's id.
const TRANSFER: EffectName<String> = EffectName::new("bank transfer");
/// How long `main` waits for the background work.
const GIVE_UP_AFTER: Duration = Duration::from_mins(10);

/// Stands for the bank. It has the memo of each transfer, and would pay a repeated call again.
#[derive(Clone, Default)]
struct Bank(Arc<Mutex<Vec<String>>>);

impl Bank {
    /// Pays, but the response is lost.
    async fn transfer(&self, cents: i64, memo: String) -> io::Result<String> {
        println!("  bank: paying {cents} cents, but my response is lost");
        self.0.lock().await.push(memo);
        Err(io::ErrorKind::TimedOut.into())
    }

    /// Returns the id of the transfer with this memo. This read shows all earlier transfers.
    async fn find(&self, memo: &str) -> Option<String> {
        let position = self.0.lock().await.iter().position(|other| other == memo)?;
        Some(format!("tr_{}", position + 1))
    }
}

#[derive(Clone)]
struct App {
    store: SqliteStore,
    bank: Bank,
}

async fn pay_out(mut op: Operation, app: App, cents: i64) -> Result<String, BoxError> {
    // The provider key goes into the memo, so that the reconciliation can find the transfer. Check that your
    // bank keeps all 32 characters, or the search finds nothing, and the transfer is made again.
    let transfer = op
        .effect(TRANSFER, Effect::at_most_once(), async |key| Ok(app.bank.transfer(cents, key.hex()).await?))
        .await?;

    let mut tx = app.store.begin(op).await?;
    sqlx::query("INSERT INTO payouts VALUES ($1, $2)").bind(&transfer).bind(cents).execute(&mut *tx).await?;
    Ok(tx.finish(transfer).await?)
}

/// A wrong `DidNotHappen` pays twice. After an empty search that may lag, return `StillUnknown`.
async fn ask_the_bank(open: OpenEffect, app: App) -> Result<Finding<String>, BoxError> {
    let found = app.bank.find(&open.case.provider_key.hex()).await;
    println!("  worker: the bank's list has {found:?}");
    Ok(found.map_or(Finding::DidNotHappen, Finding::Happened))
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let folder = tempfile::tempdir()?;
    let store = SqliteStore::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await?;
    store.migrate().await?;
    store.check().await?;
    sqlx::query("CREATE TABLE payouts (transfer text, cents bigint)").execute(store.pool()).await?;

    let bank = Bank::default();
    let app = App { store: store.clone(), bank: bank.clone() };
    let engine = Engine::new(store.clone());
    let mut service = Service::new(&engine, &store, app.clone());
    service.job(PAYOUT, pay_out);
    service.reconcile(TRANSFER, ask_the_bank);
    // Only so that the example need not wait. A real service keeps the default of a minute, in which a call
    // that is still on its way reaches the bank.
    service.worker(|worker| worker.grace(Duration::ZERO));

    // These two runs come before the start, so that the worker cannot get between them.
    let payout = PAYOUT.job(&engine, app, pay_out);
    let first = payout.run("payout-7", 500).await;
    assert!(matches!(first, Err(JobError::Retry(_))));
    println!("the first run has failed");
    let second = payout.run("payout-7", 500).await;
    assert!(matches!(second, Err(JobError::InDoubt)));
    println!("the second run calls nothing, because the transfer is in doubt");

    let running = service.start();
    let mut poll = tokio::time::interval(Duration::from_millis(100));
    let began = poll.tick().await;
    while sqlx::query("SELECT 1 FROM payouts").fetch_optional(store.pool()).await?.is_none() {
        assert!(poll.tick().await - began < GIVE_UP_AFTER, "the worker has not booked the transfer");
    }

    let transfer = payout.run("payout-7", 500).await?;
    running.stop(Duration::from_secs(5)).await;
    let transfers = bank.0.lock().await.len();
    println!("the third run gets the stored result {transfer}; transfers: {transfers}");
    assert_eq!((transfer.as_str(), transfers), ("tr_1", 1));
    Ok(())
}

#[test]
fn the_transfer_is_made_once_and_booked() -> Result<(), BoxError> {
    main()
}
