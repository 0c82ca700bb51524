//! What the store relies on in sqlx, although sqlx does not promise it. Run these after an update of sqlx.

use idem_core::{Engine, Operation, Policy, engine::Answer, outbox::Message};
use idem_postgres::PostgresStore;
use idem_test_support::{Fault, Proxy, contains, postgres};
use sqlx::{Connection as _, Executor as _, postgres::PgTransactionManager as Manager};
use sqlx_core::transaction::TransactionManager as _;

use super::{in_the_end, paths::count, settings, shop};
use crate::rig::{answer, id, pool_to, print};

const ORDER: &str = "INSERT INTO orders VALUES ('late')";

/// The store ends a borrowed session with a `begin` that it polls only once.
#[tokio::test]
async fn after_a_statement_without_a_reply_nothing_on_its_connection_commits() {
    let rig = shop(postgres()).await;
    let proxy = Proxy::to(postgres().addr()).await;
    let store = PostgresStore::with(pool_to(proxy.options(&rig.database), 4), settings(2000)).await.unwrap();
    let mut tx = store.pool().begin().await.unwrap();
    tx.execute(ORDER).await.unwrap();
    let held = proxy.next(contains("_outbox"), Fault::Hold);
    in_the_end(store.outbox().add(&mut tx, Message::json("late", &1).unwrap())).await.unwrap_err();
    held.release().await;

    // A careless caller goes on. The transaction is rolled back, so this row would commit by itself.
    assert!(in_the_end(tx.execute(ORDER)).await.is_err(), "the session has not ended");
    assert!(store.commit(tx).await.is_err());
    assert_eq!((count(&rig, "orders").await, count(&rig, "idempotency_key_outbox").await), (0, 0));
}

/// At any other depth than 1, the `commit` of sqlx succeeds without committing.
#[tokio::test]
async fn a_commit_at_an_unexpected_depth_is_refused() {
    let rig = shop(postgres()).await;
    for depth in [0, 2] {
        let store = rig.store.clone();
        let work = async move |op: Operation| {
            let mut tx = store.begin(op).await?;
            tx.execute(ORDER).await?;
            assert_eq!(Manager::get_transaction_depth(&tx), 1);
            if depth == 0 {
                Manager::start_rollback(&mut tx);
            } else {
                std::mem::forget(tx.begin().await?);
            }
            assert_eq!(Manager::get_transaction_depth(&tx), depth);
            Ok::<_, idem_core::BoxError>(tx.complete(answer()).await?)
        };
        let engine = Engine::new(rig.store.clone());
        let ran = Box::pin(engine.run(id(&format!("key {depth}")), print(1), &Policy::default(), work)).await;
        assert!(!matches!(ran, Ok(Answer::Executed(_))), "depth {depth}: {ran:?}");
        assert_eq!(count(&rig, "orders").await, 0, "depth {depth}");
    }
}
