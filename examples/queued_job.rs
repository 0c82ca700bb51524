//! A payout after a 202: the request queues a job with its row, and a relay runs the job until it is done.
//!
//! ```text
//! cargo run --example queued_job
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

use std::{collections::HashMap, io, sync::Arc, time::Duration};

use axum::{Extension, Json, Router, body::Body, extract::State, http::Request};
use idem::{prelude::*, service::Service};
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
    CREATE TABLE transfers (payout text)";

/// Stands for the bank. It has the amount of each transfer by its key.
#[derive(Clone, Default)]
struct Bank(Arc<Mutex<HashMap<String, i64>>>);

impl Bank {
    /// Pays once for each key. The response to the first call is lost.
    async fn pay(&self, cents: i64, key: String) -> io::Result<()> {
        if self.0.lock().await.insert(key, cents).is_some() {
            println!("  bank: I know this key, and pay nothing more");
            return Ok(());
        }
        println!("  bank: paying {cents} cents, but my response is lost");
        Err(io::ErrorKind::TimedOut.into())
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
#[serde(deny_unknown_fields)]
struct Payout {
    id: String,
    cents: i64,
}

const PAYOUT: JobName<Payout> = JobName::new("payout");

/// The work of the job. Its error type has to be `BoxError`.
async fn pay_out(mut op: Operation, app: App, payout: Payout) -> Result<(), BoxError> {
    op.effect("pay", KEYED, async |key| Ok(app.bank.pay(payout.cents, key.hex()).await?)).await?;

    let mut tx = app.store.begin(op).await?;
    sqlx::query("INSERT INTO transfers VALUES ($1)").bind(&payout.id).execute(&mut *tx).await?;
    Ok(tx.finish(()).await?)
}

async fn accept(op: Operation, State(app): State<App>, Json(cents): Json<i64>) -> Result<Reply, Problem> {
    // The row, the job and the response are committed together, or not at all.
    let mut tx = app.store.begin(op).await?;
    let id = Uuid::new_v4().to_string();
    sqlx::query("INSERT INTO payouts VALUES ($1, $2)").bind(&id).bind(cents).execute(&mut *tx).await?;
    tx.emit(PAYOUT.message(&id, Payout { id: id.clone(), cents })?).await?;
    Ok(tx.complete(StoredResponse::json(202, &id)?).await?.into())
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
    let folder = tempfile::tempdir()?;
    let store = SqliteStore::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await?;
    store.migrate().await?;
    sqlx::raw_sql(TABLES).execute(store.pool()).await?;

    let bank = Bank::default();
    let app = App { store: store.clone(), bank: bank.clone() };
    let (router, service) = wire(Engine::new(store.clone()), app);
    // Its relay runs the job. Its worker finishes what a crash or the relay's last try has left.
    let running = service.start();

    // The client sends its request twice.
    for _ in 0..2 {
        let request = Request::post("/payouts")
            .header("idempotency-key", "payout-7")
            .header("content-type", "application/json")
            .body(Body::from("500"))?;
        let status = router.clone().oneshot(request).await?.status();
        println!("client: POST /payouts gets {status}");
        assert_eq!(status, 202);
    }

    // The relay tries the job again about a second after its failure.
    let mut poll = tokio::time::interval(Duration::from_millis(100));
    let began = poll.tick().await;
    while sqlx::query("SELECT 1 FROM transfers").fetch_optional(store.pool()).await?.is_none() {
        assert!(poll.tick().await - began < GIVE_UP_AFTER, "the job has not booked the transfer");
    }
    running.stop(Duration::from_secs(5)).await;

    let transfers = bank.0.lock().await.len();
    let rows: i64 = sqlx::query_scalar("SELECT count(*) FROM transfers").fetch_one(store.pool()).await?;
    println!("transfers: {transfers}, booked: {rows}");
    assert_eq!((transfers, rows), (1, 1));
    Ok(())
}

#[test]
fn the_payout_is_made_once() -> Result<(), BoxError> {
    main()
}
