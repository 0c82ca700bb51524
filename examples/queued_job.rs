//! A payout after a 202: the request queues a job with its row, and a relay runs the job until it is done.
//!
//! A real service also registers a reconciliation for its call, as `reconciliation.rs` does.
//!
//! ```text
//! cargo run --example queued_job
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

use std::{collections::HashMap, sync::Arc, time::Duration};

use axum::{
    Extension, Json, Router,
    body::Body,
    extract::State,
    http::{Request, StatusCode},
};
use idem::prelude::*;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tower::ServiceExt as _;
use uuid::Uuid;

/// The bank remembers a key for at least this long.
const KEYED: Effect = Effect::keyed(Duration::from_hours(6));
/// How long `main` waits for the background work.
const GIVE_UP_AFTER: Duration = Duration::from_mins(10);

const TABLES: &str = "
    CREATE TABLE payouts (id text PRIMARY KEY, cents bigint);
    CREATE TABLE transfers (payout text, is_paid boolean)";
const ADD_TRANSFER: &str = "INSERT INTO transfers VALUES ($1, $2)";

/// Stands for the bank. It has the amount of each transfer by its key.
#[derive(Clone, Default)]
struct Bank(Arc<Mutex<HashMap<String, i64>>>);

enum BankError {
    /// Stands for a 400.
    Rejected,
    TimedOut,
}

impl Bank {
    /// Pays up to 10,000 cents, once for each key. The response to the first call is lost.
    async fn pay(&self, cents: i64, key: String) -> Result<(), BankError> {
        if !(1..=10_000).contains(&cents) {
            println!("  bank: I refuse to pay {cents} cents");
            return Err(BankError::Rejected);
        }
        if self.0.lock().await.insert(key, cents).is_some() {
            println!("  bank: I know this key, and pay nothing more");
            return Ok(());
        }
        println!("  bank: paying {cents} cents, but my response is lost");
        Err(BankError::TimedOut)
    }
}

/// It holds only the account's stable id, since its whole value is the scope.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Account(String);

#[derive(Clone)]
struct App {
    store: SqliteStore,
    bank: Bank,
}

/// The input of the job, which is stored as JSON.
#[derive(Serialize, Deserialize)]
struct Payout {
    id: String,
    cents: i64,
}

const PAYOUT: JobName<Payout> = JobName::new("payout");

async fn pay_out(mut op: Operation, app: App, payout: Payout) -> Result<(), BoxError> {
    let call = async |key: ProviderKey| match app.bank.pay(payout.cents, key.hex()).await {
        Ok(()) => Ok(true),
        // If the bank rejects a repeat, the earlier call may still have paid.
        Err(BankError::Rejected) if !key.is_repeat() => Ok(false),
        Err(_) => Err(Fault::unknown("the bank may have paid")),
    };
    let is_paid = op.effect("pay", KEYED, call).await?;

    let mut tx = app.store.begin(op).await?;
    sqlx::query(ADD_TRANSFER).bind(&payout.id).bind(is_paid).execute(&mut *tx).await?;
    Ok(tx.finish(()).await?)
}

async fn accept(op: Operation, State(app): State<App>, Json(cents): Json<i64>) -> Result<Reply, Problem> {
    // The row, the job and the response are committed together, or not at all.
    let mut tx = app.store.begin(op).await?;
    let id = Uuid::new_v4().to_string();
    sqlx::query("INSERT INTO payouts VALUES ($1, $2)").bind(&id).bind(cents).execute(&mut *tx).await?;
    tx.emit(PAYOUT.message(&id, Payout { id: id.clone(), cents })?).await?;
    Ok(tx.complete((StatusCode::ACCEPTED, Json(id))).await?)
}

fn wire(engine: Engine, app: App) -> (Router, Service<App>) {
    let mut service = Service::new(&engine, &app.store, app.clone());
    service.job(PAYOUT, pay_out);
    let idem = Idempotency::for_account::<Account>(engine);
    let router = service.route("POST /payouts", idem.resumable(accept));
    // This layer stands for your authentication.
    (router.layer(Extension(Account("acct_1".to_owned()))).with_state(app), service)
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let folder = tempfile::tempdir()?;
    let store = SqliteStore::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await?;
    store.migrate().await?;
    store.check().await?;
    sqlx::raw_sql(TABLES).execute(store.pool()).await?;

    let bank = Bank::default();
    let app = App { store: store.clone(), bank: bank.clone() };
    let (router, service) = wire(Engine::new(store.clone()), app);
    // Its relay runs the job. Its worker finishes what a crash or the relay's last try has left.
    let running = service.start();

    // The client sends its first request twice. The bank refuses the other payout.
    for (key, cents) in [("payout-7", "500"), ("payout-7", "500"), ("payout-8", "50000")] {
        let request = Request::post("/payouts")
            .header("idempotency-key", key)
            .header("content-type", "application/json")
            .body(Body::from(cents))?;
        let status = router.clone().oneshot(request).await?.status();
        println!("client: POST /payouts gets {status}");
        assert_eq!(status, 202);
    }

    // The relay tries the job again about a second after its failure.
    let mut poll = tokio::time::interval(Duration::from_millis(100));
    let began = poll.tick().await;
    while sqlx::query("SELECT 1 FROM transfers").fetch_all(store.pool()).await?.len() < 2 {
        assert!(poll.tick().await - began < GIVE_UP_AFTER, "the jobs have not booked their transfers");
    }
    running.stop(Duration::from_secs(5)).await;

    let transfers = bank.0.lock().await.len();
    let booked = "SELECT cents, is_paid FROM transfers JOIN payouts ON id = payout ORDER BY cents";
    let booked: Vec<(i64, bool)> = sqlx::query_as(booked).fetch_all(store.pool()).await?;
    println!("transfers: {transfers}, booked: {booked:?}");
    assert_eq!((transfers, booked), (1, vec![(500, true), (50_000, false)]));
    Ok(())
}

#[test]
fn one_payout_is_made_once_and_a_refused_one_ends() -> Result<(), BoxError> {
    main()
}
