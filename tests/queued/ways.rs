//! The stored form of a queued job, and the ways of queueing one that only Postgres has.

use std::time::Duration;

use idem::{
    BoxError, Engine, Fingerprint, KeyId, Operation, Policy, Scope, StoredResponse, admin::copy,
    engine::Answer, outbox::Message, postgres::driver::TokioPostgres, worker::Worker,
};
use sqlx::ConnectOptions as _;

use crate::{
    postgres::shop::{self as on_postgres, State::Ended},
    sqlite::shop as on_sqlite,
};

#[tokio::test]
async fn version_1_keeps_its_bytes() {
    let shop = on_sqlite::Shop::open().await;
    let payload = r#"{"name":"pay out","key":"[\"order\",7]","input":500}"#;
    let stored = Message::new("idem.job.pay_out", "application/vnd.idem.job.v1+json", payload).unwrap();
    assert_eq!(shop.payout.message(("order", 7), 500).unwrap(), stored);
    shop.emit(stored).await;
    shop.relay().pass().await.unwrap();
    assert_eq!(shop.booked().await, [500]);
}

#[tokio::test]
async fn a_write_set_and_another_driver_queue_jobs() {
    let shop = on_postgres::Shop::open().await;
    // Each commit has to wake it.
    let relay = on_postgres::patient(shop.relay()).every(Duration::from_hours(24));
    let _worker = Worker::new(&shop.store).with(relay).spawn();
    let ended = async || on_postgres::until(async || shop.states().await.iter().all(|it| *it == Ended)).await;
    let (store, message) = (shop.store.clone(), shop.payout.message("write set", 1).unwrap());
    let accept = async move |op: Operation| -> Result<_, BoxError> {
        Ok(store.write_set(op).emit(message).complete(StoredResponse::new(202, "")?).await?)
    };
    let id = KeyId::new(Scope::new(42).unwrap(), "k".parse().unwrap());
    let engine = Engine::new(shop.store.clone());
    let answer = engine.run(id, Fingerprint::of("accept").finish(), &Policy::default(), accept).await;
    assert!(matches!(answer, Ok(Answer::Executed(_))), "{answer:?}");
    ended().await;

    let url = shop.store.pool().connect_options().to_url_lossy().to_string();
    let connect = async {
        let (client, connection) =
            tokio_postgres::connect(url.split('?').next().unwrap(), tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        Ok::<_, tokio_postgres::Error>(client)
    };
    let mut tx = shop.store.transaction_with(TokioPostgres::begin(connect, |it| it)).await.unwrap();
    tx.emit(shop.payout.message("driver", 2).unwrap()).await.unwrap();
    tx.commit().await.unwrap();

    ended().await;
    assert_eq!(shop.booked().await, [1, 2]);
}

#[tokio::test]
async fn a_copy_takes_the_jobs_that_wait_and_runs_none_again() {
    let (from, to) = (on_sqlite::Shop::open().await.with_key(), on_postgres::Shop::open().await.with_key());
    from.queue("ended", 1).await;
    from.queue("waits", 2).await;
    from.payout.run("ended", 1).await.unwrap();
    copy::run(&from.store, &to.store, |_, _, _| ()).await.unwrap();
    assert_eq!(to.relay().pass().await.unwrap().published, 2);
    assert_eq!((to.booked().await, to.bank.books().calls), (vec![2], 1));
}
