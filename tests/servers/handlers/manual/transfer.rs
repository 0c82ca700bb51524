//! A transfer that can fail halfway is a step, as the compiler and the changelog advise.

use axum::{Json, http::StatusCode};
use idem::{
    BoxError, Operation, Problem, Reply, SqliteStore,
    testing::{Harness as _, SqliteHarness, crash_test},
};
use sqlx::SqliteConnection;

use crate::rig::{app, request};

async fn transfer(connection: &mut SqliteConnection, cents: i64) -> Result<i64, BoxError> {
    let credit = "UPDATE accounts SET cents = cents + $1 WHERE id = 'payee'";
    sqlx::query(credit).bind(cents).execute(&mut *connection).await?;
    let debit = "UPDATE accounts SET cents = cents - $1 WHERE id = 'payer' AND cents >= $1 RETURNING cents";
    let left = sqlx::query_scalar(debit).bind(cents).fetch_optional(connection).await?;
    Ok(left.ok_or(Problem::new(StatusCode::PAYMENT_REQUIRED, "Not enough funds"))?)
}

async fn pay(mut op: Operation, (store, cents): (SqliteStore, i64)) -> Result<Reply, Problem> {
    let left = store.step(&mut op, "transfer", async |tx| transfer(tx, cents).await).await?;
    Ok(op.complete(Json(left)).await?)
}

#[tokio::test]
async fn a_transfer_is_committed_whole_or_not_at_all() {
    for (cents, status, after) in [(70, 200, [70, 30]), (170, 402, [0, 100])] {
        crash_test(SqliteHarness::start().await, async |trial| {
            let store = trial.harness().sqlite();
            let accounts =
                "CREATE TABLE accounts AS SELECT 'payee' AS id, 0 AS cents UNION SELECT 'payer', 100";
            sqlx::query(accounts).execute(store.pool()).await?;
            assert_eq!(
                trial.send(&app(trial, &(store.clone(), cents), pay), &request("{}")).await.status(),
                status
            );
            let balances = sqlx::query_scalar::<_, i64>("SELECT cents FROM accounts ORDER BY id");
            assert_eq!(balances.fetch_all(store.pool()).await?, after);
            Ok(())
        })
        .await;
    }
}
