//! Many subscriptions renew for twelve periods, while customers change them and the process is killed again
//! and again. Nobody runs the repair. Time passes only while no work runs.

use std::os::unix::process::ExitStatusExt as _;
use std::sync::{Arc, atomic::AtomicI64, atomic::Ordering};
use std::{collections::HashSet, env, process};

use async_trait::async_trait;
use idem::prelude::*;
use idem::testing::{Harness as _, SqliteHarness};
use idem_test_support::rounds;
use serde::{Deserialize, Serialize};

use super::customer::{Customer, move_to_day};
use super::shop::{A_WHILE, days, elapse, execute, open_routes, run_due_work};
use crate::provider::{Bill, Outcome, Provider};
use crate::subscription::{Due, TABLES};
use crate::{Database, Store, app::App};

const SIGKILL: i32 = 9;
const PERIODS: i64 = 12;
const MAX_ROUNDS: usize = 200;

/// A provider in a file of its own, which outlives the processes.
struct FileBank {
    file: SqliteStore,
    calls_until_kill: AtomicI64,
}

#[async_trait]
impl Provider for FileBank {
    /// It declines about one key in 25, and loses one reply in 10.
    async fn charge(&self, key: &ProviderKey, bill: &Bill) -> Result<Outcome, Fault> {
        let is_paid = key.hex().as_str() >= "0a";
        if is_paid {
            let insert = sqlx::query("INSERT INTO calls VALUES ($1, $2, $3)");
            insert.bind(&bill.account).bind(bill.period).bind(key.hex()).execute(self.file.pool()).await?;
        }
        if self.calls_until_kill.fetch_sub(1, Ordering::Relaxed) == 1 {
            process::Command::new("kill").args(["-KILL", &process::id().to_string()]).status()?;
        }
        if fastrand::u8(..10) == 0 {
            return Err(Fault::unknown("timed out"));
        }
        Ok(is_paid.then(|| key.hex()))
    }

    async fn find(&self, key: &ProviderKey) -> Result<Finding<Outcome>, BoxError> {
        let find = sqlx::query_scalar("SELECT key FROM calls WHERE key = $1").bind(key.hex());
        Ok(find.fetch_optional(self.file.pool()).await?.map_or(Finding::DidNotHappen, Finding::Happened))
    }
}

fn app(store: Store, file: SqliteStore, calls_until_kill: i64) -> App {
    let bank = FileBank { file, calls_until_kill: calls_until_kill.into() };
    App { engine: Engine::new(store.clone()), store, provider: Arc::new(bank) }
}

async fn unfinished_accounts(store: &Store) -> Vec<String> {
    let select = sqlx::query_scalar("SELECT account FROM subscriptions WHERE period <= $1 ORDER BY random()");
    select.bind(PERIODS).fetch_all(store.pool()).await.unwrap()
}

/// Returns the number of changes that were accepted.
async fn change_at_random(app: &App) -> usize {
    let router = open_routes(app);
    let mut accepted = 0;
    for account in unfinished_accounts(&app.store).await {
        let customer = Customer::new(&router, &account);
        let seen = customer.look().await;
        let status = match fastrand::u8(..20) {
            ..10 if seen["active"] == false => customer.change_as_seen(&seen, "revive").await,
            0 => customer.pause().await,
            1 => customer.change_as_seen(&seen, move_to_day(fastrand::i64(0..40))).await,
            2 => customer.change_as_seen(&seen, "pay_now").await,
            _ => continue,
        };
        accepted += usize::from(status == 200);
    }
    accepted
}

#[derive(Serialize, Deserialize)]
struct Round {
    database_url: String,
    bank_url: String,
    calls_until_kill: i64,
}

impl Round {
    /// Starts this test program again. Returns whether it was killed.
    async fn run(&self) -> bool {
        let mut command = tokio::process::Command::new(env::current_exe().unwrap());
        command.args(["--ignored", "--exact", "cases::year::process"]).kill_on_drop(true);
        let output = command.env("ROUND", serde_json::to_string(self).unwrap()).output().await.unwrap();
        let is_killed = output.status.signal() == Some(SIGKILL);
        assert!(is_killed || output.status.success(), "{output:?}");
        is_killed
    }
}

#[tokio::test]
#[ignore = "the process that is killed"]
async fn process() {
    let round: Round = serde_json::from_str(&env::var("ROUND").unwrap()).unwrap();
    let store = Store::connect(&round.database_url).await.unwrap();
    let app = app(store, SqliteStore::connect(&round.bank_url).await.unwrap(), round.calls_until_kill);
    tokio::join!(run_due_work(&app), change_at_random(&app));
}

/// It runs between two kills, since an operator would have to retry a job that has died three times.
async fn finish_open_charges(database: &Database, app: &App) {
    for _ in 0..MAX_ROUNDS {
        elapse(database, A_WHILE).await;
        run_due_work(app).await;
        let charging = sqlx::query("SELECT 1 FROM subscriptions WHERE charging");
        if charging.fetch_optional(app.store.pool()).await.unwrap().is_none() {
            return;
        }
    }
    panic!("a charge stays open");
}

async fn assert_that_each_active_row_has_its_job(store: &Store) {
    #[derive(Deserialize)]
    struct Queued {
        input: Due,
    }
    let waiting = "SELECT payload FROM idempotency_key_outbox WHERE published_at IS NULL AND dead_at IS NULL";
    let payloads: Vec<Vec<u8>> = sqlx::query_scalar(waiting).fetch_all(store.pool()).await.unwrap();
    let jobs: HashSet<Due> =
        payloads.iter().map(|payload| serde_json::from_slice::<Queued>(payload).unwrap().input).collect();
    let active = sqlx::query_as::<_, Due>("SELECT id, period, version FROM subscriptions WHERE active");
    for due in active.fetch_all(store.pool()).await.unwrap() {
        assert!(jobs.contains(&due), "{due:?} has no job");
    }
}

/// Returns the number of paid periods.
async fn compare_the_books(store: &Store, bank: &SqliteStore) -> usize {
    let charges = sqlx::query_as("SELECT DISTINCT account, period, key FROM calls");
    let mut charges: Vec<(String, i64, String)> = charges.fetch_all(bank.pool()).await.unwrap();
    charges.sort();
    let invoices =
        "SELECT account, invoices.period, charge FROM invoices JOIN subscriptions ON id = subscription";
    let mut invoices: Vec<(String, i64, String)> =
        sqlx::query_as(invoices).fetch_all(store.pool()).await.unwrap();
    invoices.sort();
    assert_eq!(invoices, charges);

    let rows = sqlx::query_as::<_, (String, i64)>("SELECT account, period FROM subscriptions");
    for (account, next_period) in rows.fetch_all(store.pool()).await.unwrap() {
        let charged = charges.iter().filter(|(payer, ..)| *payer == account).map(|(_, period, _)| *period);
        assert_eq!(Vec::from_iter(charged), Vec::from_iter(1..next_period), "{account}");
        assert!(next_period > PERIODS, "{account} is stuck in period {next_period}");
    }
    charges.len()
}

#[tokio::test]
async fn each_paid_period_has_one_charge_and_one_invoice_and_each_active_row_its_job() {
    let customers: i64 = rounds(10, 200);
    let database = Database::create().await;
    execute(&database.store, TABLES).await;
    let bank = SqliteHarness::start().await;
    let calls = sqlx::query("CREATE TABLE calls (account text, period bigint, key text)");
    calls.execute(bank.sqlite().pool()).await.unwrap();
    let app = app(database.store.clone(), bank.sqlite(), i64::MAX);
    let router = open_routes(&app);
    for number in 0..customers {
        assert_eq!(Customer::new(&router, &format!("acct_{number}")).subscribe().await, 201);
    }

    let mut kills = 0;
    let mut changes = 0;
    for _ in 0..MAX_ROUNDS {
        let round = Round {
            database_url: database.url.clone(),
            bank_url: bank.url().to_owned(),
            calls_until_kill: fastrand::i64(1..=customers / 3),
        };
        kills += usize::from(round.run().await);
        // These changes meet the charges that the kill has left open.
        changes += change_at_random(&app).await;
        finish_open_charges(&database, &app).await;
        assert_that_each_active_row_has_its_job(&app.store).await;
        if unfinished_accounts(&app.store).await.is_empty() {
            break;
        }
        elapse(&database, days(16)).await;
    }

    let periods = compare_the_books(&app.store, &bank.sqlite()).await;
    println!("{periods} paid periods, {kills} kills, and {changes} changes between the processes");
    assert!(kills > 0 && changes > 0);
}
