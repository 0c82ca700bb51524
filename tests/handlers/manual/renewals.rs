//! The schedule of the guide on jobs renews many subscriptions, while its process is killed again and again.
//!
//! The provider is a SQLite file of its own. Time passes only while no process runs.

use std::{env, process::Stdio, time::Duration};

use idem::{Fault, SqliteStore, engine::ProviderKey};
use idem_test_support::rounds;
use tokio::{process::Command, sync::OnceCell, time::sleep};

const ARGUMENTS: &str = "RENEWAL_ARGUMENTS";
const PERIODS: i64 = 12;
/// After the third death in one job, an operator would have to retry it.
const KILLS_PER_PERIOD: usize = 2;

static PROVIDER: OnceCell<SqliteStore> = OnceCell::const_new();

/// Its decision depends only on the key. It declines one card in 25, and loses one reply in 10.
async fn charge_card(what: String, key: &ProviderKey) -> Result<Option<String>, Fault> {
    let key = key.hex();
    let is_declined = u8::from_str_radix(&key[..2], 16).unwrap() < 10;
    let insert = sqlx::query("INSERT INTO calls VALUES ($1, $2, $3)").bind(&key).bind(what).bind(is_declined);
    insert.execute(PROVIDER.get().unwrap().pool()).await?;
    if fastrand::u8(0..10) == 0 {
        return Err(Fault::unknown("timed out"));
    }
    Ok((!is_declined).then_some(key))
}

macro_rules! on_this_store {
    ($name:ident, $store:ident) => {
        #[expect(dead_code, reason = "the page has other handlers too")]
        mod $name {
            use std::time::SystemTime;

            use axum::{Json, extract::State};
            use idem::{
                BoxError, Delayed, Effect, Engine, JobName, Operation, Problem, Reply, StoredResponse,
                $store as SqliteStore,
                error::Invalid,
                outbox::{Message, OutboxStore, Relay},
                service::Service,
            };
            use serde::{Deserialize, Serialize};
            use uuid::Uuid;

            use super::*;

            handlers_of!("jobs");

            pub(super) async fn renew_for_a_year(url: &str, elapse: impl AsyncFn(&SqliteStore, Duration)) {
                let subscriptions: i64 = rounds(20, 200);
                let store = SqliteStore::connect(url).await.unwrap();
                store.migrate().await.unwrap();
                sqlx::raw_sql(TABLES).execute(store.pool()).await.unwrap();
                let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed();
                let mut tx = store.pool().begin().await.unwrap();
                for _ in 0..subscriptions {
                    let id = Uuid::new_v4().to_string();
                    let insert = sqlx::query("INSERT INTO subscriptions VALUES ($1, 500, true, 0, 0, $2)");
                    insert.bind(&id).bind(now).execute(&mut *tx).await.unwrap();
                    let first = next_renewal((id, 0, 0, now)).unwrap();
                    store.outbox().add(&mut tx, first).await.unwrap();
                }
                tx.commit().await.unwrap();

                let folder = tempfile::tempdir().unwrap();
                let bank = Bank::open(folder.path()).await;
                let count =
                    async |sql| sqlx::query_scalar::<_, i64>(sql).fetch_one(store.pool()).await.unwrap();
                let least_period = "SELECT coalesce(min(period), 12) FROM subscriptions WHERE active";
                let mut kills = 0;
                while let period @ ..PERIODS = count(least_period).await {
                    let waiting = OutboxStore::outbox_depth(&store).await.unwrap().waiting;
                    if waiting > 0 {
                        let allowed = KILLS_PER_PERIOD * (usize::try_from(period).unwrap() + 1);
                        let kill_after = (kills < allowed).then(|| fastrand::u64(..waiting.div_ceil(2)) + 1);
                        kills += usize::from(bank.serve(stringify!($name), url, kill_after).await);
                    }
                    // The longest pause of a message, or the time between two attempts.
                    let pause = if waiting > 0 { Duration::from_mins(16) } else { Duration::from_hours(72) };
                    elapse(&store, pause).await;
                    let shift = sqlx::query("UPDATE subscriptions SET due_at = due_at - $1, active = active AND period < 12");
                    shift.bind(pause.as_secs().cast_signed()).execute(store.pool()).await.unwrap();
                }

                // A card that is declined four times in a row ends its subscription.
                let paid = count("SELECT CAST(sum(period) AS bigint) FROM subscriptions").await;
                assert!(paid >= (subscriptions - 1) * PERIODS && kills > 0, "{paid} periods, {kills} kills");
                assert_eq!(count("SELECT count(*) FROM subscriptions WHERE period > 12").await, 0);
                let invoices = "SELECT '500 cents from ' || subscription || ' for period ' || period, charge FROM invoices";
                let mut invoices: Vec<(String, String)> =
                    sqlx::query_as(invoices).fetch_all(store.pool()).await.unwrap();
                invoices.sort();
                assert_eq!(invoices, bank.charges().await);
                invoices.dedup_by(|a, b| a.0 == b.0);
                assert_eq!(i64::try_from(invoices.len()), Ok(paid));
                assert_eq!(OutboxStore::outbox_depth(&store).await.unwrap().dead, 0);
                println!("{paid} periods, {kills} kills, {} calls", bank.calls().await);
            }

            /// This test program again, started to be killed.
            #[tokio::test]
            #[ignore = "the process that is killed"]
            async fn process() {
                let arguments = env::var(ARGUMENTS).unwrap();
                let (url, bank) = arguments.split_once('\n').unwrap();
                PROVIDER.set(idem::SqliteStore::connect(bank).await.unwrap()).unwrap();
                let store = SqliteStore::connect(url).await.unwrap();
                let job = RENEWAL.job(&Engine::new(store.clone()), store.clone(), renew);
                Relay::without_publisher(store).job(&job).pass().await.unwrap();
            }
        }
    };
}

on_this_store!(sqlite, SqliteStore);
on_this_store!(postgres, PostgresStore);

#[tokio::test]
async fn each_period_has_one_charge_and_one_invoice_on_sqlite() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("sqlite://{}/shop.db", folder.path().display());
    sqlite::renew_for_a_year(&url, async |store, by| store.__elapse(by).await.unwrap()).await;
}

#[tokio::test]
async fn each_period_has_one_charge_and_one_invoice_on_postgres() {
    let database = idem_test_support::postgres().database().await;
    postgres::renew_for_a_year(&database.url(), async |store, by| {
        idem_test_support::elapse_all(store.pool(), "idempotency_key", by).await;
    })
    .await;
}

struct Bank {
    url: String,
    file: SqliteStore,
}

impl Bank {
    async fn open(folder: &std::path::Path) -> Self {
        let url = format!("sqlite://{}/bank.db", folder.display());
        let file = SqliteStore::connect(&url).await.unwrap();
        let table = sqlx::query("CREATE TABLE calls (key text, what text, is_declined bool)");
        table.execute(file.pool()).await.unwrap();
        Self { url, file }
    }

    async fn calls(&self) -> u64 {
        sqlx::query_scalar("SELECT count(*) FROM calls").fetch_one(self.file.pool()).await.unwrap()
    }

    async fn charges(&self) -> Vec<(String, String)> {
        let select = "SELECT DISTINCT what, key FROM calls WHERE NOT is_declined ORDER BY 1, 2";
        sqlx::query_as(select).fetch_all(self.file.pool()).await.unwrap()
    }

    /// Runs the service until no job is due, or until it has made so many calls. Returns whether it was killed.
    async fn serve(&self, store: &str, url: &str, kill_after: Option<u64>) -> bool {
        let kill_at = self.calls().await.saturating_add(kill_after.unwrap_or(u64::MAX));
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--ignored", "--exact", &format!("manual::renewals::{store}::process")]);
        command.env(ARGUMENTS, format!("{url}\n{}", self.url)).stdout(Stdio::null());
        let mut process = command.kill_on_drop(true).spawn().unwrap();
        loop {
            if let Some(status) = process.try_wait().unwrap() {
                assert!(status.success());
                return false;
            }
            if self.calls().await >= kill_at {
                process.kill().await.unwrap();
                return true;
            }
            sleep(Duration::from_millis(2)).await;
        }
    }
}
