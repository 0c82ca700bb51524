//! A handler whose data layer commits its own transactions. Only the ids in the table `done` keep a resumed
//! operation from writing again.

use std::time::Duration;

use async_trait::async_trait;
use axum::extract::State;
use idem::{
    BoxError, Effect, Operation, Problem, Reply, StoredResponse,
    engine::data_layer::{DataLayer, DoneRow, MUST_FINISH, WriteId, Written, book_once, write_once},
    error::Invalid,
};
use idem_test_kit::Execute as _;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    backend::Backend,
    shop::{Shop, Trouble},
};

pub(crate) const TABLES: &str = "CREATE TABLE done (id varchar(255) PRIMARY KEY, result text NOT NULL);
    CREATE TABLE writes (what text)";

/// Each crash comes after a commit of the data layer, and before idem has recorded its result.
pub(crate) const REQUESTS: [(&str, Trouble); 6] = [
    ("sale-completed", Trouble::None),
    ("sale-counted", Trouble::Crash("count")),
    ("sale-reserved", Trouble::Crash("reserve")),
    ("sale-sold-out", Trouble::Crash("refusal")),
    ("sale-in-charge", Trouble::Crash("charge")),
    ("sale-booked", Trouble::Crash("book")),
];

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Refusal {
    SoldOut { item: String },
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DataError {
    #[error("refused: {0:?}")]
    Refused(Refusal),
    #[error(transparent)]
    Invalid(#[from] Invalid),
    #[error(transparent)]
    Failed(#[from] sqlx::Error),
}

#[async_trait]
impl<S: Backend> DataLayer for Shop<S> {
    type Error = DataError;
    type Refusal = Refusal;

    fn refusal(&self, error: DataError) -> Result<Refusal, BoxError> {
        if let DataError::Refused(refusal) = error { Ok(refusal) } else { Err(error.into()) }
    }

    async fn store_refusal(&self, row: DoneRow) -> Result<(), BoxError> {
        S::insert_done(&mut *self.store.pool().acquire().await?, row).await?;
        self.reach("refusal").await.unwrap();
        Ok(())
    }

    async fn recall(&self, id: &str) -> Result<Option<String>, BoxError> {
        Ok(self.store.read_done(id).await?)
    }
}

pub(crate) async fn sell<S: Backend>(
    mut op: Operation,
    State(shop): State<Shop<S>>,
) -> Result<Reply, Problem> {
    let key = op.id().key().as_str().to_owned();
    let count = |id| shop.write(id, &key, "count", ());
    write_once(&mut op, "count", Effect::repeatable(), &shop, count).await?.unwrap();
    let reserve = |id| shop.reserve(id, &key);
    let shelf = match write_once(&mut op, "reserve", MUST_FINISH, &shop, reserve).await? {
        Ok(shelf) => shelf,
        Err(refusal) => return Ok(op.complete(StoredResponse::json(422, &refusal)?).await?.into()),
    };
    let a_day = Effect::keyed(Duration::from_hours(24));
    let charge: String = op.effect("charge", a_day, |key| shop.call("charge", key)).await?;
    let book = |id| shop.write(id, &key, "book", "o1".to_owned());
    let order = book_once(&mut op, "book", &charge, &shop, book).await?;
    Ok(op.complete(StoredResponse::json(201, &(shelf, charge, order))?).await?.into())
}

impl<S: Backend> Shop<S> {
    /// The item is back in stock for every later run, so only the stored refusal keeps it from being sold.
    async fn reserve(&self, id: WriteId, key: &str) -> Result<Written<i64>, DataError> {
        if self.trouble == Trouble::Crash("refusal") {
            return Err(DataError::Refused(Refusal::SoldOut { item: "Bücher".to_owned() }));
        }
        self.write(id, key, "reserve", 7).await
    }

    async fn write<T>(
        &self,
        id: WriteId,
        key: &str,
        name: &'static str,
        result: T,
    ) -> Result<Written<T>, DataError>
    where
        T: Serialize + DeserializeOwned + Send,
    {
        let mut tx = self.store.pool().begin().await?;
        tx.execute_with("INSERT INTO writes VALUES ($1)", format!("{key} {name}")).await?;
        let written = id
            .insert_with(result, async |row| Ok::<_, DataError>(S::insert_done(&mut tx, row).await?))
            .await?;
        tx.commit().await?;
        self.reach(name).await.unwrap();
        Ok(written)
    }

    /// The rows that the data layer has committed for this key.
    pub(crate) async fn writes(&self, key: &str) -> String {
        let all = self.store.texts("SELECT what FROM writes ORDER BY what").await;
        let names: Vec<_> = all.iter().filter_map(|what| what.strip_prefix(key)?.strip_prefix(' ')).collect();
        format!("{names:?}")
    }
}
