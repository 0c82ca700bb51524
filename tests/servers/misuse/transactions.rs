//! A transaction that carries an operation contains no effect and ends with an answer. Messages leave only in a transaction.

use std::time::Duration;

use axum::{Json, http::StatusCode};
use idem::{
    BoxError, Effect, Operation, PostgresStore, Problem, Reply, StoredResponse, engine::Completed,
    outbox::Message,
};

const KEYED: Effect = Effect::keyed(Duration::from_hours(24));

pub(crate) async fn effect_in_an_open_transaction(
    mut op: Operation,
    store: PostgresStore,
) -> Result<Completed, BoxError> {
    let _: u32 = op.effect("charge", KEYED, async |_| Ok(1)).await?;
    let tx = store.begin(op).await?;
    #[cfg(misuse)]
    let _: u32 = op.effect("fee", KEYED, async |_| Ok(1)).await?; //~ E0382
    Ok(tx.complete(StoredResponse::new(201, "charged")?).await?)
}

pub(crate) async fn effect_in_a_step(mut op: Operation, store: PostgresStore) -> Result<(), BoxError> {
    #[cfg(not(misuse))]
    store.step(&mut op, "drafted", async |_| Ok(())).await?;
    #[cfg(misuse)]
    let work =
        async |_: &mut idem::postgres::StepTx| Ok(op.effect("charge", KEYED, async |_| Ok(())).await?);
    #[cfg(misuse)]
    store.step(&mut op, "drafted", work).await?; //~ E0499
    Ok(())
}

pub(crate) async fn write_after_the_answer(
    op: Operation,
    store: PostgresStore,
) -> Result<Completed, BoxError> {
    let mut tx = store.begin(op).await?;
    tx.emit(Message::json("order.charged", &1)?).await?;
    let done = tx.complete(StoredResponse::new(201, "charged")?).await?;
    #[cfg(misuse)]
    tx.emit(Message::json("order.charged", &1)?).await?; //~ E0382
    Ok(done)
}

pub(crate) async fn commit_without_an_answer(op: Operation, store: PostgresStore) -> Result<(), BoxError> {
    let tx = store.begin(op).await?;
    #[cfg(misuse)]
    tx.commit().await?; //~ E0599
    tx.rollback().await;
    Ok(())
}

pub(crate) async fn step_that_commits_itself(
    op: &mut Operation,
    store: PostgresStore,
) -> Result<(), BoxError> {
    let work = async |tx: &mut idem::postgres::StepTx| {
        #[cfg(misuse)]
        tx.commit().await?; //~ E0599
        tx.emit(Message::json("order.drafted", &1)?).await?;
        Ok(())
    };
    Ok(store.step(op, "drafted", work).await?)
}

pub(crate) async fn message_of_no_operation(store: PostgresStore) -> Result<(), BoxError> {
    let mut tx = store.pool().begin().await?;
    #[cfg(misuse)]
    tx.emit(Message::json("customer.renamed", &1)?).await?; //~ E0599
    store.outbox().add(&mut tx, Message::json("customer.renamed", &1)?).await?;
    Ok(tx.commit().await?)
}

pub(crate) async fn message_outside_a_transaction(store: PostgresStore) -> Result<(), BoxError> {
    #[cfg(not(misuse))]
    let mut tx = store.pool().begin().await?;
    #[cfg(misuse)]
    let mut tx = store.pool().acquire().await?;
    store.outbox().add(&mut tx, Message::json("customer.renamed", &1)?).await?; //~ E0308
    Ok(())
}

fn transfer() -> Result<Json<u32>, Problem> {
    Err(Problem::new(StatusCode::PAYMENT_REQUIRED, "Not enough funds"))
}

/// The compiler reports only one type that it cannot infer in a function, so each case has its own.
mod a_result_whose_err_would_commit_its_rows {
    use idem::{postgres, sqlite};

    use super::*;

    async fn on_postgres(tx: postgres::OperationTx) -> Result<Reply, Problem> {
        #[cfg(misuse)]
        return Ok(tx.complete(transfer()).await?); //~ E0283
        #[cfg(not(misuse))]
        Ok(tx.complete(transfer()?).await?)
    }

    async fn on_sqlite(tx: sqlite::OperationTx) -> Result<Reply, Problem> {
        #[cfg(misuse)]
        return Ok(tx.complete(transfer()).await?); //~ E0283
        #[cfg(not(misuse))]
        Ok(tx.complete(transfer()?).await?)
    }

    async fn after_headers(rows: postgres::WriteSet) -> Result<Reply, Problem> {
        #[cfg(misuse)]
        return Ok(rows.complete(([("location", "/7")], transfer())).await?); //~ E0283
        #[cfg(not(misuse))]
        Ok(rows.complete(([("location", "/7")], transfer()?)).await?)
    }

    async fn after_a_status_and_headers(rows: sqlite::WriteSet) -> Result<Reply, Problem> {
        #[cfg(misuse)]
        return Ok(rows.complete((StatusCode::OK, [("location", "/7")], transfer())).await?); //~ E0283
        #[cfg(not(misuse))]
        Ok(rows.complete((StatusCode::OK, [("location", "/7")], transfer()?)).await?)
    }

    async fn with_a_named_body(tx: sqlite::OperationTx) -> Result<Reply<Json<u32>>, Problem> {
        #[cfg(misuse)]
        return Ok(tx.complete(transfer()).await?); //~ E0277
        #[cfg(not(misuse))]
        Ok(tx.complete(Err(Problem::new(StatusCode::PAYMENT_REQUIRED, "Declined"))).await?)
    }

    async fn but_an_operation_has_no_rows(op: Operation) -> Result<Reply, Problem> {
        Ok(op.complete(transfer()).await?)
    }
}
