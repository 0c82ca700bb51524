//! Three processes queue and run payouts on Postgres, and are killed again and again.
//!
//! The provider and the receiver of events are tables, which they reach outside every transaction of idem.

use std::{env, process::Stdio, time::Duration};

use async_trait::async_trait;
use idem::{
    BoxError, Effect, Engine, Fault, Fingerprint, Job, KeyId, Operation, Policy, PostgresStore, Scope,
    StoredResponse,
    engine::Answer,
    outbox::{Message, Outgoing, Publisher, Relay},
    worker::Worker,
};
use idem_test_kit::name_of;
use idem_test_support::{patient, postgres, rounds};
use sqlx::PgPool;
use tokio::{
    process::{Child, Command},
    time::sleep,
};

const ARGUMENTS: &str = "QUEUED_ARGUMENTS";
const JOBS_PER_KILL: i64 = 20;
const LEASE: Duration = Duration::from_secs(1);
const TABLES: &str = "
    CREATE TABLE wanted (payout bigint PRIMARY KEY);
    CREATE TABLE accepted (payout bigint);
    CREATE TABLE booked (payout bigint, provider_key text);
    CREATE TABLE ledger (payout bigint, provider_key text PRIMARY KEY);
    CREATE TABLE calls (payout bigint);
    CREATE TABLE received (topic text, payload bytea);";

/// A message that is a queued job is never published, even if its processes are killed many times. The job's
/// effect happens as often as that of a request.
#[tokio::test]
async fn every_accepted_payout_is_paid_and_booked_once_and_no_job_is_published() {
    let kills: i64 = rounds(10, 100);
    let database = postgres().database().await;
    let pool = database.pool(2).await;
    PostgresStore::with(pool.clone(), patient()).await.unwrap().migrate().await.unwrap();
    sqlx::raw_sql(TABLES).execute(&pool).await.unwrap();
    let count = async |select| sqlx::query_scalar::<_, i64>(select).fetch_one(&pool).await.unwrap();
    let until = async |select, least| {
        while count(select).await < least {
            sleep(Duration::from_millis(5)).await;
        }
    };
    let mut processes = [0, 1, 2].map(|number| start(&database.url(), number));
    for kill in 0..kills {
        let wanted = sqlx::query("INSERT INTO wanted SELECT generate_series($1, $1 + $2 - 1)");
        wanted.bind(kill * JOBS_PER_KILL).bind(JOBS_PER_KILL).execute(&pool).await.unwrap();
        // So each kill comes while payouts are accepted and paid.
        let paid = kill * JOBS_PER_KILL * 2 / 3 + fastrand::i64(1..10);
        until("SELECT count(*) FROM ledger", paid).await;
        let number = fastrand::usize(..3);
        assert!(processes[number].try_wait().unwrap().is_none(), "a process has ended by itself");
        processes[number].kill().await.unwrap();
        processes[number] = start(&database.url(), number);
    }
    // Each payout has its job, and an event when it is accepted and when it is paid.
    let jobs = kills * JOBS_PER_KILL;
    until(
        "SELECT count(*) FROM idempotency_key_outbox WHERE coalesce(published_at, dead_at) IS NOT NULL",
        3 * jobs,
    )
    .await;

    for (select, expected) in [
        ("SELECT count(*) FROM idempotency_key_outbox WHERE published_at IS NULL", 0),
        ("SELECT count(*) FROM accepted", jobs),
        ("SELECT count(*) FROM ledger", jobs),
        ("SELECT count(*) FROM booked", jobs),
        ("SELECT count(DISTINCT payout) FROM accepted NATURAL JOIN ledger NATURAL JOIN booked", jobs),
        ("SELECT count(*) FROM received WHERE topic NOT LIKE 'payout.%'", 0),
        ("SELECT count(DISTINCT (topic, payload)) FROM received", 2 * jobs),
    ] {
        assert_eq!(count(select).await, expected, "{select}");
    }
    let calls = count("SELECT count(*) FROM calls").await;
    let repeated = count("SELECT count(*) FROM idempotency_key_outbox WHERE tries > 1").await;
    println!("{jobs} jobs, {kills} kills, {calls} calls, {repeated} messages with several tries");
    assert!(calls > jobs);
}

fn start(url: &str, number: usize) -> Child {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--ignored", "--exact", "kills::process"]).env(ARGUMENTS, format!("{number} {url}"));
    command.stdout(Stdio::null()).kill_on_drop(true).spawn().unwrap()
}

#[derive(Debug)]
struct Receiver(PgPool);

#[async_trait]
impl Publisher for Receiver {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        let insert = sqlx::query("INSERT INTO received VALUES ($1, $2)").bind(message.topic());
        insert.bind(&message.payload()[..]).execute(&self.0).await?;
        Ok(())
    }
}

/// One call in ten is refused, and one in ten loses its reply.
async fn pay(outside: &PgPool, payout: i64, key: String) -> Result<String, Fault> {
    let luck = fastrand::u8(0..10);
    sqlx::query("INSERT INTO calls VALUES ($1)").bind(payout).execute(outside).await?;
    if luck == 0 {
        return Err(Fault::not_done("429"));
    }
    let insert = sqlx::query("INSERT INTO ledger VALUES ($1, $2) ON CONFLICT DO NOTHING");
    insert.bind(payout).bind(&key).execute(outside).await?;
    sleep(Duration::from_millis(fastrand::u64(0..20))).await;
    if luck == 1 { Err(Fault::unknown("timed out")) } else { Ok(key) }
}

/// This test program again, started to be killed.
#[tokio::test]
#[ignore = "the process that is killed"]
async fn process() {
    let arguments = env::var(ARGUMENTS).unwrap();
    let (number, url) = arguments.split_once(' ').unwrap();
    let connect =
        async || sqlx::postgres::PgPoolOptions::new().max_connections(6).connect(url).await.unwrap();
    let (store, outside) = (PostgresStore::new(connect().await).await.unwrap(), connect().await);
    let (engine, policy) = (Engine::new(store.clone()), Policy::default().lease(LEASE));
    let (own, provider) = (store.clone(), outside.clone());
    let payout = Job::new(&engine, "payout", async move |mut op: Operation, payout: i64| {
        let keyed = Effect::keyed(Duration::from_hours(6));
        let key: String = op.effect("pay", keyed, |key| pay(&provider, payout, key.hex())).await?;
        let mut tx = own.begin(op).await?;
        sqlx::query("INSERT INTO booked VALUES ($1, $2)").bind(payout).bind(key).execute(&mut *tx).await?;
        tx.emit(Message::json("payout.paid", &payout)?).await?;
        Ok(tx.finish(()).await?)
    });
    let payout = payout.policy(policy.clone());

    // One process has both in one relay, one has a relay for each, and one lacks the job.
    let events = Relay::new(store.clone(), Receiver(outside.clone()));
    let relays = match number {
        "0" => vec![events.job(&payout)],
        "1" => vec![events, Relay::without_publisher(store.clone()).job(&payout)],
        _ => vec![events],
    };
    let relays = relays.into_iter().map(|relay| relay.lease(2 * LEASE).every(Duration::from_millis(20)));
    let _worker = relays.fold(Worker::new(&store).job(&payout).grace(LEASE), Worker::with).spawn();

    // Like clients that retry until they have their 202.
    let next = "SELECT payout FROM wanted ORDER BY random() LIMIT 1";
    loop {
        let Some(number): Option<i64> = sqlx::query_scalar(next).fetch_optional(&outside).await.unwrap()
        else {
            sleep(Duration::from_millis(10)).await;
            continue;
        };
        let (store, payout) = (store.clone(), payout.clone());
        let accept = async move |op: Operation| -> Result<_, BoxError> {
            let mut tx = store.begin(op).await?;
            sqlx::query("INSERT INTO accepted VALUES ($1)").bind(number).execute(&mut *tx).await?;
            tx.emit(name_of(&payout).message(number, number)?).await?;
            tx.emit(Message::json("payout.accepted", &number)?).await?;
            Ok(tx.complete(StoredResponse::new(202, "")?).await?)
        };
        let id = KeyId::new(Scope::new(42).unwrap(), number.to_string().parse().unwrap());
        let answer = engine.run(id, Fingerprint::of("accept").finish(), &policy, accept).await;
        if matches!(answer, Ok(Answer::Executed(_) | Answer::Replayed(_))) {
            sqlx::query("DELETE FROM wanted WHERE payout = $1").bind(number).execute(&outside).await.unwrap();
        } else {
            sleep(Duration::from_millis(10)).await;
        }
    }
}
