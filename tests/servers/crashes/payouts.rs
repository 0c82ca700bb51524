//! A batch of 1,000 payouts whose process is killed 20 times.

use std::{assert_matches, env, process::Stdio, time::Duration};

use idem::{
    BoxError, Effect, Engine, Fingerprint, KeyId, Operation, Policy, PostgresStore, Scope, StoredResponse,
    engine::{Answer, EffectName},
    worker::{Finding, Worker},
};
use idem_test_support::{elapse, patient, postgres};
use sqlx::PgPool;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
};

use crate::ARGUMENTS;

const KILL_ME: &str = "kill me";

#[tokio::test]
async fn each_of_a_thousand_payees_is_paid_once_over_twenty_kills() {
    tokio::join!(kill_twenty_times(true), kill_twenty_times(false));
}

async fn kill_twenty_times(has_keys: bool) {
    let database = postgres().database().await;
    let store = PostgresStore::with(database.pool(8).await, patient()).await.unwrap();
    store.migrate().await.unwrap();
    let bank = store.pool().clone();
    sqlx::query("CREATE TABLE ledger (payee int, key text UNIQUE)").execute(&bank).await.unwrap();
    let ledger = bank.clone();
    let worker = Worker::new(&store).reconcile("pay *".into(), move |open| {
        let ledger = ledger.clone();
        async move {
            let paid =
                sqlx::query_scalar("SELECT payee FROM ledger WHERE payee::text = $1").bind(open.reference);
            Ok(paid.fetch_optional(&ledger).await?.map_or(Finding::<i32>::DidNotHappen, Finding::Happened))
        }
    });
    for kill in 1..=20 {
        let mut process = Command::new(env::current_exe().unwrap());
        process.args(["payouts::process", "--exact", "--ignored", "--nocapture"]).stdout(Stdio::piped());
        process
            .env(ARGUMENTS, format!("{}\n{has_keys}\n{}", database.url(), kill * 47))
            .env("PGAPPNAME", "payouts");
        let mut process = process.kill_on_drop(true).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        while !lines.next_line().await.unwrap().expect("the process reaches its payee").contains(KILL_ME) {}
        process.kill().await.unwrap();
        // Statements of the dead process may still arrive.
        let alive = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'payouts'";
        while sqlx::query(alive).fetch_optional(&bank).await.unwrap().is_some() {}
        elapse(&bank, "idempotency_key", Duration::from_mins(5)).await;
        assert_eq!(worker.pass().await.unwrap().settled, usize::from(!has_keys));
    }
    assert_matches!(pay_all(&store, has_keys, 1000).await, Answer::Executed(answer) if answer.body() == "499500");
    let counts = sqlx::query_as("SELECT count(*), count(DISTINCT payee) FROM ledger").fetch_one(&bank).await;
    assert_eq!(counts.ok(), Some((1000_i64, 1000_i64)));
}

/// The bank pays the payee `last` and does not answer. Some other calls go on until the kill.
async fn pay(bank: &PgPool, payee: i32, key: Option<String>, last: i32) -> sqlx::Result<i32> {
    sqlx::query("INSERT INTO ledger VALUES ($1, $2) ON CONFLICT DO NOTHING")
        .bind(payee)
        .bind(key)
        .execute(bank)
        .await?;
    if payee == last {
        println!("{KILL_ME}");
    }
    if payee == last || payee > last + 30 {
        std::future::pending::<()>().await;
    }
    Ok(payee)
}

async fn pay_all(store: &PostgresStore, has_keys: bool, last: i32) -> Answer {
    let bank = store.pool().clone();
    let work = async move |mut op: Operation| {
        let effect = if has_keys { Effect::keyed(Duration::from_hours(6)) } else { Effect::at_most_once() };
        let payouts = (0..1000)
            .map(|payee| (EffectName::from(format!("pay {payee}")).reference(payee.to_string()), payee));
        let ids = op.effects(payouts, effect, 8, async |payee, key| {
            Ok(pay(&bank, payee, has_keys.then(|| key.hex()), last).await?)
        });
        Ok::<_, BoxError>(StoredResponse::json(201, &ids.await?.iter().sum::<i32>())?)
    };
    let id = KeyId::new(Scope::new("tenant-1").unwrap(), "payouts-1".parse().unwrap());
    Engine::new(store.clone())
        .run(id, Fingerprint::of("payouts").finish(), &Policy::default(), work)
        .await
        .unwrap()
}

/// This test program again, started to be killed.
#[tokio::test]
#[ignore = "the process that is killed"]
async fn process() {
    let arguments = env::var(ARGUMENTS).unwrap();
    let [database, has_keys, last] = arguments.lines().collect::<Vec<_>>().try_into().unwrap();
    let store = PostgresStore::connect(database).await.unwrap();
    drop(pay_all(&store, has_keys.parse().unwrap(), last.parse().unwrap()).await);
}
