//! The repository that the documentation of `idem::engine::data_layer` quotes.

use async_trait::async_trait;
use axum::{Json, extract::State, http::StatusCode};
use idem::{
    engine::data_layer::{DataLayer, DoneRow, WriteId, Written, write_once},
    error::Invalid,
    prelude::*,
};
use serde::{Deserialize, Serialize};
use sqlx::{SqliteExecutor, SqlitePool};

#[derive(Clone)]
pub(crate) struct Stock(pub(crate) SqlitePool);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Refusal {
    SoldOut,
    Unstorable,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum StockError {
    #[error("refused: {0:?}")]
    Refused(Refusal),
    #[error(transparent)]
    Failed(#[from] sqlx::Error),
}

impl From<Invalid> for StockError {
    fn from(_: Invalid) -> Self {
        Self::Refused(Refusal::Unstorable)
    }
}

pub(crate) async fn insert(executor: impl SqliteExecutor<'_>, row: DoneRow) -> Result<u64, StockError> {
    let insert = sqlx::query("INSERT INTO done (id, result) VALUES ($1, $2)").bind(row.id).bind(row.result);
    Ok(insert.execute(executor).await?.rows_affected())
}

impl Stock {
    /// Returns the units that are left.
    async fn take_unit(&self, id: WriteId) -> Result<Written<i64>, StockError> {
        let mut tx = self.0.begin().await?;
        let take = sqlx::query_scalar("UPDATE stock SET units = units - 1 WHERE units > 0 RETURNING units");
        let left = take.fetch_optional(&mut *tx).await?.ok_or(StockError::Refused(Refusal::SoldOut))?;
        let written = id.insert_with(left, |row| insert(&mut *tx, row)).await?;
        tx.commit().await?;
        Ok(written)
    }
}

#[async_trait]
impl DataLayer for Stock {
    type Error = StockError;
    type Refusal = Refusal;

    fn refusal(&self, error: StockError) -> Result<Refusal, BoxError> {
        match error {
            StockError::Refused(refusal) => Ok(refusal),
            StockError::Failed(cause) => Err(cause.into()),
        }
    }

    async fn store_refusal(&self, row: DoneRow) -> Result<(), BoxError> {
        insert(&self.0, row).await?;
        Ok(())
    }

    async fn recall(&self, id: &str) -> Result<Option<String>, BoxError> {
        let read = sqlx::query_scalar("SELECT result FROM done WHERE id = $1").bind(id);
        Ok(read.fetch_optional(&self.0).await?)
    }
}

pub(crate) async fn take(mut op: Operation, State(stock): State<Stock>) -> Result<Reply, Problem> {
    let taken = write_once(&mut op, "take", Effect::repeatable(), &stock, |id| stock.take_unit(id)).await?;
    let left = taken.map_err(|_| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "No unit was taken"))?;
    Ok(op.complete(Json(left)).await?)
}
