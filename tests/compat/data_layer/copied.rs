//! The shop on its copy of the recipe.

use std::time::Duration;

use async_trait::async_trait;
use axum::{extract::State, http::StatusCode};
use idem::prelude::*;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;

use super::{
    Executor as SqliteExecutor,
    shop::{Reservation, Shop, handlers},
};
use crate::data_layer::{DataError, Refusal};

include!("recipe_0_1_10.rs");
handlers!();

#[async_trait]
trait Repository: Send + Sync {
    async fn remember_refusal(&self, id: &str, refusal: &Refusal) -> Result<(), DataError>;
    async fn recall(&self, id: &str) -> Result<Option<String>, DataError>;
}

#[async_trait]
impl Repository for Shop {
    async fn remember_refusal(&self, id: &str, refusal: &Refusal) -> Result<(), DataError> {
        remember(&self.pool, id, json!({ "Err": refusal }).to_string()).await
    }

    async fn recall(&self, id: &str) -> Result<Option<String>, DataError> {
        self.read_done(id).await
    }
}

async fn add<T: Serialize + DeserializeOwned>(shop: &Shop, id: String, result: T) -> Result<T, DataError> {
    let mut tx = shop.add_unit().await?;
    remember(&mut *tx, &id, checked(&result)?).await?;
    tx.commit().await?;
    Ok(result)
}

async fn reserve(shop: &Shop, id: String) -> Result<Reservation, DataError> {
    let (mut tx, held) = shop.take_unit().await?;
    remember(&mut *tx, &id, checked(&held)?).await?;
    tx.commit().await?;
    Ok(held)
}

async fn book(shop: &Shop, id: String, charge: &str) -> Result<String, DataError> {
    let mut tx = shop.add_order(charge).await?;
    remember(&mut *tx, &id, booked(Some("o1"))).await?;
    tx.commit().await?;
    Ok("o1".to_owned())
}
