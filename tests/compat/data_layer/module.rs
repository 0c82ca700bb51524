//! The shop on `idem::engine::data_layer`.

use async_trait::async_trait;
use axum::{extract::State, http::StatusCode};
use idem::{
    engine::data_layer::{DataLayer, DoneRow, MUST_FINISH, WriteId, Written, book_once, write_once},
    prelude::*,
};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    Executor, Transaction,
    shop::{Reservation, Shop, handlers},
};
use crate::data_layer::{DataError, Refusal};

handlers!();

#[async_trait]
impl DataLayer for Shop {
    type Error = DataError;
    type Refusal = Refusal;

    fn refusal(&self, error: DataError) -> Result<Refusal, BoxError> {
        if let DataError::Refused(refusal) = error { Ok(refusal) } else { Err(error.into()) }
    }

    async fn store_refusal(&self, row: DoneRow) -> Result<(), BoxError> {
        insert(self, &self.pool, row).await?;
        Ok(())
    }

    async fn recall(&self, id: &str) -> Result<Option<String>, BoxError> {
        Ok(self.read_done(&(self.stored)(id)).await?)
    }
}

async fn insert(shop: &Shop, executor: impl Executor<'_>, row: DoneRow) -> Result<u64, DataError> {
    let insert =
        sqlx::query("INSERT INTO done VALUES ($1, $2)").bind((shop.stored)(&row.id)).bind(row.result);
    Ok(insert.execute(executor).await?.rows_affected())
}

async fn commit<T>(
    shop: &Shop,
    mut tx: Transaction<'_>,
    id: WriteId,
    result: T,
) -> Result<Written<T>, DataError>
where
    T: Serialize + DeserializeOwned,
{
    let written = id.insert_with(result, |row| insert(shop, &mut *tx, row)).await?;
    tx.commit().await?;
    Ok(written)
}

async fn add<T>(shop: &Shop, id: WriteId, result: T) -> Result<Written<T>, DataError>
where
    T: Serialize + DeserializeOwned,
{
    commit(shop, shop.add_unit().await?, id, result).await
}

async fn reserve(shop: &Shop, id: WriteId) -> Result<Written<Reservation>, DataError> {
    let (tx, held) = shop.take_unit().await?;
    commit(shop, tx, id, held).await
}

async fn book(shop: &Shop, id: WriteId, charge: &str) -> Result<Written<String>, DataError> {
    commit(shop, shop.add_order(charge).await?, id, "o1".to_owned()).await
}
