//! The stored form of a queued job, and the ways of queueing one that only Postgres has.

use std::{
    assert_matches,
    time::{Duration, SystemTime},
};

use idem::{
    BoxError, Engine, Fingerprint, KeyId, Operation, Policy, PostgresStore, Scope, SqliteStore,
    StoredResponse,
    admin::copy,
    engine::Answer,
    outbox::{Message, OutboxStore},
    postgres::driver::TokioPostgres,
    worker::Worker,
};
use idem_test_kit::name_of;
use sqlx::ConnectOptions as _;

use crate::shop::{Shop, State::Ended, patient, until};

const DAY: Duration = Duration::from_hours(24);

async fn connect(shop: &Shop<PostgresStore>) -> Result<tokio_postgres::Client, tokio_postgres::Error> {
    let url = shop.store.pool().connect_options().to_url_lossy().to_string();
    let (client, connection) =
        tokio_postgres::connect(url.split('?').next().unwrap(), tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

#[tokio::test]
async fn version_1_keeps_its_bytes() {
    let shop = Shop::<SqliteStore>::open().await;
    let payload = r#"{"name":"pay out","key":"[\"order\",7]","input":500}"#;
    let stored = Message::new("idem.job.pay_out", "application/vnd.idem.job.v1+json", payload).unwrap();
    assert_eq!(name_of(&shop.payout).message(("order", 7), 500).unwrap(), stored);
    shop.emit(stored).await;
    shop.relay().pass().await.unwrap();
    assert_eq!(shop.booked().await, [500]);
}

#[tokio::test]
async fn version_2_keeps_its_bytes() {
    let shop = Shop::<SqliteStore>::open().await;
    let payload = r#"{"name":"pay out","key":"k","input":500,"not_before":1700000000000001}"#;
    let time = SystemTime::UNIX_EPOCH + Duration::new(1_700_000_000, 1);
    let message = name_of(&shop.payout).message_at("k", 500, time).unwrap();
    assert_eq!(
        (message.topic(), message.content_type()),
        ("idem.job.pay_out", "application/vnd.idem.job.v2+json")
    );
    assert_eq!(message.payload(), payload);
    shop.emit(message).await;
    shop.relay().pass().await.unwrap();
    assert_eq!(shop.booked().await, [500]);
}

#[tokio::test]
async fn a_write_set_and_another_driver_queue_jobs() {
    let shop = Shop::<PostgresStore>::open().await;
    // Each commit has to wake it.
    let relay = patient(shop.relay()).every(Duration::from_hours(24));
    let _worker = Worker::new(&shop.store).with(relay).spawn();
    let ended = async || until(async || shop.states().await.iter().all(|it| *it == Ended)).await;
    let (store, message) = (shop.store.clone(), name_of(&shop.payout).message("write set", 1).unwrap());
    let accept = async move |op: Operation| -> Result<_, BoxError> {
        Ok(store.write_set(op).emit(message).complete(StoredResponse::new(202, "")?).await?)
    };
    let id = KeyId::new(Scope::new(42).unwrap(), "k".parse().unwrap());
    let engine = Engine::new(shop.store.clone());
    let answer = engine.run(id, Fingerprint::of("accept").finish(), &Policy::default(), accept).await;
    assert_matches!(answer, Ok(Answer::Executed(_)));
    ended().await;

    let mut tx = shop.store.transaction_with(TokioPostgres::begin(connect(&shop), |it| it)).await.unwrap();
    tx.emit(name_of(&shop.payout).message("driver", 2).unwrap()).await.unwrap();
    tx.commit().await.unwrap();

    ended().await;
    assert_eq!(shop.booked().await, [1, 2]);
}

#[tokio::test]
async fn a_step_a_write_set_and_another_driver_keep_the_time_of_a_job() {
    let shop = Shop::<PostgresStore>::open().await.with_key();
    let tomorrow = SystemTime::now() + DAY;
    let delayed = |cents: i64| name_of(&shop.payout).message_at(cents, cents, tomorrow).unwrap();
    let (store, in_step, at_end) = (shop.store.clone(), delayed(1), delayed(2));
    let accept = async move |mut op: Operation| -> Result<_, BoxError> {
        store.step(&mut op, "reserve", async |tx| Ok(tx.emit(in_step).await.map(drop)?)).await?;
        Ok(store.write_set(op).emit(at_end).complete(StoredResponse::new(202, "")?).await?)
    };
    let id = KeyId::new(Scope::new(42).unwrap(), "k".parse().unwrap());
    let engine = Engine::new(shop.store.clone());
    let answer = engine.run(id, Fingerprint::of("accept").finish(), &Policy::default(), accept).await;
    assert_matches!(answer, Ok(Answer::Executed(_)));
    let mut tx = shop.store.transaction_with(TokioPostgres::begin(connect(&shop), |it| it)).await.unwrap();
    tx.emit(delayed(3)).await.unwrap();
    tx.commit().await.unwrap();

    assert_eq!(shop.relay().pass().await.unwrap().claimed, 0);
    shop.elapse(DAY).await;
    shop.relay().pass().await.unwrap();
    assert_eq!(shop.booked().await, [1, 2, 3]);
}

#[tokio::test]
async fn a_copy_keeps_the_time_of_a_job_in_both_directions() {
    let from = Shop::<SqliteStore>::open().await.with_key();
    let to = Shop::<PostgresStore>::open().await.with_key();
    let back = Shop::<SqliteStore>::open().await.with_key();
    let tomorrow = SystemTime::now() + DAY;
    from.emit(name_of(&from.payout).message_at("waits", 1, tomorrow).unwrap()).await;
    let early = from.emit(name_of(&from.payout).message_at("is due early", 2, tomorrow).unwrap()).await;
    from.store.emit_again(&[early]).await.unwrap();
    copy::run(&from.store, &to.store, |_, _, _| ()).await.unwrap();
    let report = to.relay().pass().await.unwrap();
    assert_eq!((report.claimed, report.given_back), (1, 1));
    copy::run(&to.store, &back.store, |_, _, _| ()).await.unwrap();
    assert_eq!(back.relay().pass().await.unwrap().claimed, 0);
    back.elapse(DAY + Duration::from_hours(1)).await;
    back.relay().pass().await.unwrap();
    assert_eq!((to.booked().await, back.booked().await), (vec![], vec![1, 2]));
}

#[tokio::test]
async fn a_copy_takes_the_jobs_that_wait_and_runs_none_again() {
    let from = Shop::<SqliteStore>::open().await.with_key();
    let to = Shop::<PostgresStore>::open().await.with_key();
    from.queue("ended", 1).await;
    from.queue("waits", 2).await;
    from.payout.run("ended", 1).await.unwrap();
    copy::run(&from.store, &to.store, |_, _, _| ()).await.unwrap();
    assert_eq!(to.relay().pass().await.unwrap().published, 2);
    assert_eq!((to.booked().await, to.bank.books().calls), (vec![2], 1));
}
