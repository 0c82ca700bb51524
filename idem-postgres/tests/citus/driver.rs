//! Another driver sends the same forms, with its values as text.

use idem_core::{BoxError, Effect};
use idem_postgres::{PostgresStore, driver::TokioPostgres};
use sqlx::ConnectOptions as _;
use tokio::runtime::Handle;
use tokio_postgres::{Client, NoTls};

use crate::{
    guard::{ENDS, WRITES, orders},
    rig::{Rig, answer, by, message},
};

async fn begin(store: &PostgresStore) -> Result<TokioPostgres<Client>, BoxError> {
    let mut url = store.pool().connect_options().to_url_lossy();
    url.set_query(None);
    let (client, connection) = tokio_postgres::connect(url.as_str(), NoTls).await?;
    Handle::current().spawn(connection);
    TokioPostgres::begin(async { Ok::<_, BoxError>(client) }, |it| it).await
}

#[tokio::test]
async fn another_driver_commits_steps_events_messages_and_the_answer() {
    let rig = Rig::new(by()).await;
    let ran = rig.run("k", async |mut op, store| {
        // So many effects are stored in parts.
        for effect in 0..60 {
            op.effect(format!("pay {effect}"), Effect::at_most_once(), async |_| Ok("x".repeat(500))).await?;
        }
        for step in 0..3 {
            let work = store
                .step_with(begin(&store), &mut op, format!("step {step}"), async |_| Ok("x".repeat(10_000)));
            work.await.unwrap();
        }
        let mut tx = store.begin_with(begin(&store), op).await.unwrap();
        assert!(tx.once("c", "e").await.unwrap() && !tx.once("c", "e").await.unwrap());
        tx.emit(message()).await.unwrap();
        Ok(tx.complete(answer()).await.unwrap())
    });
    assert!(ran.await);
    for rows in ["_part", "_inbox", "_outbox", " WHERE status = 'completed'"] {
        assert!(rig.count(&format!("idempotency_key{rows}")).await > 0, "{rows}");
    }
}

#[tokio::test]
async fn a_commit_or_a_rollback_through_another_driver_neither_doubles_nor_loses_a_row() {
    let (rig, mut expected) = (Rig::new(by()).await, 0);
    for (write, rows) in WRITES {
        for end in ENDS {
            let key = format!("{rows}-{}", end.replace([' ', ';'], ""));
            let order = async |end: &'static str| {
                let work = async move |op, store: PostgresStore| {
                    let mut tx = store.begin_with(begin(&store), op).await?;
                    tx.client().batch_execute(&format!("SET LOCAL search_path = {}", schema(&store))).await?;
                    tx.client().batch_execute(write).await?;
                    drop(tx.client().batch_execute(end).await);
                    Ok(tx.complete(answer()).await?)
                };
                (rig.run(&key, work).await, orders(&rig).await)
            };
            assert_eq!(order(end).await, (false, expected), "{key}");
            expected += rows;
            assert_eq!(order("SELECT 1").await, (true, expected), "the retry of {key}");
        }
    }
}

/// The rig names its connections after its schema.
fn schema(store: &PostgresStore) -> String {
    store.pool().connect_options().get_application_name().unwrap().to_owned()
}
