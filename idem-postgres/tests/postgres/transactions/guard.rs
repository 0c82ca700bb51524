//! Only idem ends its transaction.

use futures_util::FutureExt as _;
use idem_core::{Engine, Operation, StoredResponse};
use idem_postgres::PostgresStore;
use idem_test_support::Postgres;
use sqlx::{Connection as _, Executor as _};

use super::shop::{Result, Shop, executed, insert, policy};
use crate::rig::{Rig, id, patient, pool_to, print};

#[tokio::test]
async fn a_commit_or_a_rollback_of_other_code_neither_doubles_nor_loses_a_row() {
    for opened in ["begin", "begin_in", "step"] {
        for end in ["COMMIT", "ROLLBACK", "COMMIT; BEGIN", "ROLLBACK; BEGIN", "COMMIT AND CHAIN", "CLOSE ALL"]
        {
            let shop = Shop::new().await;
            let order = async |end: &'static str| {
                let work = async move |store: PostgresStore, mut op| {
                    let mut tx = match opened {
                        "begin" => store.begin(op).await?,
                        "begin_in" => store.begin_in(store.pool().begin().await?, op).await?,
                        _ => {
                            let step = store.step(&mut op, "ordered", async |tx| {
                                insert(tx).await?;
                                drop(tx.execute(end).await);
                                Ok(())
                            });
                            step.await?;
                            return Ok(op.complete(StoredResponse::new(201, "ordered")?).await?);
                        }
                    };
                    insert(&mut tx).await?;
                    drop(tx.execute(end).await);
                    Ok(tx.complete(StoredResponse::new(201, "ordered")?).await?)
                };
                shop.run(work).await
            };
            let ran = order(end).await;
            assert_eq!((executed(&ran), shop.orders().await), (false, 0), "{opened}, {end}: {ran:?}");
            assert!(end != "CLOSE ALL" || format!("{ran:?}").contains(end), "{opened}: {ran:?}");
            let retry = order("SELECT 1").await;
            assert_eq!((executed(&retry), shop.orders().await), (true, 1), "{opened}, {end}: {retry:?}");
        }
    }
}

/// The refusal of `pg_terminate_backend` has to stop the next statement, however soon it arrives.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_row_is_committed_alone_although_the_role_may_not_end_its_session() {
    let server = Postgres::builder().start().await;
    let rig = Rig::on(&server, 2, patient()).await;
    rig.sql(
        "CREATE TABLE orders (id bigserial PRIMARY KEY, item text NOT NULL); CREATE ROLE service LOGIN;
         GRANT ALL ON ALL TABLES IN SCHEMA public TO service; GRANT ALL ON orders_id_seq TO service;
         REVOKE ALL ON FUNCTION pg_terminate_backend FROM PUBLIC",
    )
    .await;
    let pool = pool_to(rig.database.options().username("service"), 4);
    let store = PostgresStore::with(pool, patient()).await.unwrap();
    let (engine, mut whole) = (Engine::new(store.clone()), 0);
    for order in 0..1500 {
        let store = store.clone();
        let work = async move |op: Operation| -> Result<_> {
            let mut tx = store.begin(op).await?;
            insert(&mut tx).await?;
            drop(tx.begin().now_or_never());
            // With a reply waiting, the driver reads at its next poll.
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            insert(&mut tx).await?;
            Ok(tx.complete(StoredResponse::new(201, "ordered")?).await?)
        };
        whole += i64::from(executed(&engine.run(id(&order.to_string()), print(1), &policy(), work).await));
    }
    assert_eq!(rig.count("SELECT count(*) FROM orders").await, 2 * whole);
}
