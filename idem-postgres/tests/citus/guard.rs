//! Only idem ends its transaction, whether the rows are on the key's shard or on many.

use idem_core::{BoxError, Operation, engine::Completed};
use idem_postgres::PostgresStore;
use sqlx::{Connection as _, Executor as _};

use crate::rig::{ORDER, Rig, answer, by, cluster};

/// Statements with which a handler ends the transaction by itself.
pub(crate) const ENDS: [&str; 4] = ["COMMIT", "ROLLBACK", "COMMIT; BEGIN", "COMMIT AND CHAIN"];

/// A statement that writes to one shard, and one that writes to all, each with the number of its rows.
pub(crate) const WRITES: [(&str, i64); 2] =
    [(ORDER, 1), ("INSERT INTO orders (item) SELECT gen_random_uuid() FROM generate_series(1, 50)", 50)];

/// Returns the number of orders, and checks that no node has kept a prepared transaction.
pub(crate) async fn orders(rig: &Rig) -> i64 {
    if cluster().is_some() {
        let prepared = "run_command_on_all_nodes('SELECT count(*) FROM pg_prepared_xacts WHERE database = current_database()')
            WHERE result <> '0'";
        assert_eq!(rig.count(prepared).await, 0);
    }
    rig.count("orders").await
}

async fn order(
    store: PostgresStore,
    mut op: Operation,
    opened: &str,
    [write, end]: [&'static str; 2],
) -> Result<Completed, BoxError> {
    let mut tx = match opened {
        "begin" => store.begin(op).await?,
        "begin_in" => store.begin_in(store.pool().begin().await?, op).await?,
        _ => {
            let step = store.step(&mut op, "ordered", async |tx| {
                tx.execute(write).await?;
                drop(tx.execute(end).await);
                Ok(())
            });
            step.await?;
            return Ok(op.complete(answer()).await?);
        }
    };
    tx.execute(write).await?;
    drop(tx.execute(end).await);
    Ok(tx.complete(answer()).await?)
}

#[tokio::test]
async fn a_commit_or_a_rollback_of_other_code_neither_doubles_nor_loses_a_row() {
    let (rig, mut expected) = (Rig::new(by()).await, 0);
    for opened in ["begin", "begin_in", "step"] {
        for (write, rows) in WRITES {
            for end in ENDS {
                let key = format!("{opened}-{rows}-{}", end.replace([' ', ';'], ""));
                let ran = rig.run(&key, move |op, store| order(store, op, opened, [write, end])).await;
                assert_eq!((ran, orders(&rig).await), (false, expected), "{key}");
                let ran = rig.run(&key, move |op, store| order(store, op, opened, [write, "SELECT 1"])).await;
                expected += rows;
                assert_eq!((ran, orders(&rig).await), (true, expected), "the retry of {key}");
            }
        }
    }
}

#[tokio::test]
async fn savepoints_pass_the_guard() {
    let rig = Rig::new(by()).await;
    let ran = rig.run("k", async |op, store| {
        let mut tx = store.begin(op).await?;
        for (write, _) in WRITES {
            let mut undone = tx.begin().await?;
            undone.execute(write).await?;
            undone.rollback().await?;
            let mut released = tx.begin().await?;
            released.execute(write).await?;
            released.commit().await?;
        }
        Ok(tx.complete(answer()).await?)
    });
    assert_eq!((ran.await, orders(&rig).await), (true, 51));
}
