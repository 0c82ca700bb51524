//! What both forms of the shop share: their tables, their statements and their handlers.

use idem::testing::{Provider, Trial};
use serde::{Deserialize, Serialize};

use super::{Keys, Pool, Transaction, pool};
use crate::data_layer::{DataError, Refusal};

#[derive(Clone)]
pub(super) struct Shop {
    pub(super) pool: Pool,
    pub(super) bank: Provider,
    /// Turns the id of a charge into the id that the bank reports.
    pub(super) reported: fn(String) -> String,
    /// Turns the id of a write into the id that the module's repository stores.
    pub(super) stored: fn(&str) -> String,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Reservation {
    pub(super) item: String,
    pub(super) cents: i64,
}

impl Shop {
    pub(super) async fn open(trial: &Trial<Keys>, bank: Provider, units: i64) -> Self {
        let pool = pool(trial.harness()).await;
        let tables = "CREATE TEMP TABLE stock (units bigint); CREATE TEMP TABLE orders (charge text);
            CREATE TEMP TABLE done (id varchar(255) PRIMARY KEY, result text NOT NULL)";
        sqlx::raw_sql(tables).execute(&pool).await.unwrap();
        sqlx::query("INSERT INTO stock VALUES ($1)").bind(units).execute(&pool).await.unwrap();
        Self { pool, bank, reported: |id| id, stored: str::to_owned }
    }

    /// Returns the charges, the orders, and the units in stock.
    pub(super) async fn books(&self) -> (usize, i64, i64) {
        let read = sqlx::query_as("SELECT (SELECT count(*) FROM orders), units FROM stock");
        let (orders, units) = read.fetch_one(&self.pool).await.unwrap();
        (self.bank.ledger().len(), orders, units)
    }

    pub(super) async fn add_unit(&self) -> Result<Transaction<'static>, DataError> {
        let mut tx = self.pool.begin().await?;
        sqlx::query("UPDATE stock SET units = units + 1").execute(&mut *tx).await?;
        Ok(tx)
    }

    pub(super) async fn take_unit(&self) -> Result<(Transaction<'static>, Reservation), DataError> {
        let mut tx = self.pool.begin().await?;
        let taken =
            sqlx::query("UPDATE stock SET units = units - 1 WHERE units > 0").execute(&mut *tx).await?;
        let (item, cents) = ("a book".to_owned(), 500);
        if taken.rows_affected() == 0 {
            return Err(DataError::Refused(Refusal::SoldOut { item, cents }));
        }
        Ok((tx, Reservation { item, cents }))
    }

    pub(super) async fn add_order(&self, charge: &str) -> Result<Transaction<'static>, DataError> {
        let mut tx = self.pool.begin().await?;
        sqlx::query("INSERT INTO orders VALUES ($1)").bind(charge).execute(&mut *tx).await?;
        Ok(tx)
    }

    pub(super) async fn read_done(&self, id: &str) -> Result<Option<String>, DataError> {
        let read = sqlx::query_scalar("SELECT result FROM done WHERE id = $1").bind(id);
        Ok(read.fetch_optional(&self.pool).await?)
    }
}

/// The handlers, whose text a switch does not change. Each form has its own `add`, `reserve` and `book`.
macro_rules! handlers {
    () => {
        async fn restock(mut op: Operation, State(shop): State<Shop>) -> Result<StatusCode, Problem> {
            let write = |id| add(&shop, id, Some(1));
            let added = write_once(&mut op, "restock", Effect::repeatable(), &shop, write).await?;
            Ok(added.map_or(StatusCode::UNPROCESSABLE_ENTITY, |_| StatusCode::OK))
        }

        async fn nested_option(mut op: Operation, State(shop): State<Shop>) -> Result<StatusCode, Problem> {
            let write = |id| add(&shop, id, Some(None::<i64>));
            let added = write_once(&mut op, "restock", Effect::repeatable(), &shop, write).await?;
            Ok(added.map_or(StatusCode::UNPROCESSABLE_ENTITY, |_| StatusCode::OK))
        }

        async fn checkout(mut op: Operation, State(shop): State<Shop>) -> Result<StatusCode, Problem> {
            let held = write_once(&mut op, "reserve", MUST_FINISH, &shop, |id| reserve(&shop, id)).await?;
            let Ok(held) = held else { return Ok(StatusCode::UNPROCESSABLE_ENTITY) };
            let call = async |key: ProviderKey| match shop.bank.call(key.hex(), held.cents).await {
                Err(idem::testing::ProviderError::Declined) => Ok(None),
                other => Ok(Some((shop.reported)(other?))),
            };
            let keyed = Effect::keyed(std::time::Duration::from_hours(6));
            let Some(charge) = op.effect("charge", keyed, call).await? else {
                let release = |id| add(&shop, id, ());
                write_once(&mut op, "release", MUST_FINISH, &shop, release).await?.unwrap();
                return Ok(StatusCode::PAYMENT_REQUIRED);
            };
            let order = book_once(&mut op, "book", &charge, &shop, |id| book(&shop, id, &charge)).await?;
            assert_eq!(order, "o1");
            Ok(StatusCode::CREATED)
        }

        pub(super) fn router(engine: Engine, shop: &Shop) -> axum::Router {
            let idem = Idempotency::recommended(engine, |_| Scope::new(7).ok());
            axum::Router::new()
                .route("/stock", axum::routing::post(idem.resumable(restock)))
                .route("/nested", axum::routing::post(idem.resumable(nested_option)))
                .route("/orders", axum::routing::post(idem.resumable(checkout)))
                .with_state(shop.clone())
        }

        pub(super) const EFFECT: Effect = MUST_FINISH;
    };
}
pub(super) use handlers;
