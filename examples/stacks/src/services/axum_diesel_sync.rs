//! axum, and a repository on synchronous diesel that commits its own transactions.
//!
//! A real shop also gives its reservation a deadline, and releases it after a decline, as `examples/existing_app` does.

use async_trait::async_trait;
use axum::{Extension, Json, extract::State, http::StatusCode};
use diesel::{
    prelude::*,
    r2d2::{ConnectionManager, Pool, PoolError},
};
use idem::{
    engine::data_layer::{DataLayer, DoneRow, MUST_FINISH, WriteId, Written, book_once, write_once},
    error::Invalid,
    prelude::*,
    service::Service,
};
use serde::{Deserialize, Serialize};
use tokio::{net::TcpListener, task::spawn_blocking};

use crate::shop::{ACCOUNT, Account, Shop};

const TABLES: [&str; 2] = [
    "CREATE TABLE IF NOT EXISTS reservations (id bigserial PRIMARY KEY, item text)",
    "CREATE TABLE IF NOT EXISTS done (id varchar(255) PRIMARY KEY, result text NOT NULL)",
];

diesel::table! {
    reservations { id -> BigInt, item -> Text }
}
diesel::table! {
    orders { id -> BigInt, item -> Text, charge -> Text }
}
diesel::table! {
    done { id -> Text, result -> Text }
}

#[derive(Debug, Serialize, Deserialize)]
enum Refusal {
    UnknownItem,
    Unstorable,
}

enum DataError {
    Refused(Refusal),
    Failed(BoxError),
}

macro_rules! failures {
    ($($error:ty),*) => {$(
        impl From<$error> for DataError {
            fn from(error: $error) -> Self {
                Self::Failed(error.into())
            }
        }
    )*};
}
failures!(diesel::result::Error, PoolError, tokio::task::JoinError);

impl From<Invalid> for DataError {
    fn from(_: Invalid) -> Self {
        Self::Refused(Refusal::Unstorable)
    }
}

#[derive(Clone)]
struct Repository(Pool<ConnectionManager<PgConnection>>);

impl Repository {
    /// Runs one transaction on a thread that may block. An error rolls it back.
    async fn transaction<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut PgConnection) -> Result<T, DataError> + Send + 'static,
    ) -> Result<T, DataError> {
        let pool = self.0.clone();
        spawn_blocking(move || PgConnection::transaction(&mut *pool.get()?, work)).await?
    }

    async fn reserve(&self, id: WriteId, item: String) -> Result<Written<()>, DataError> {
        self.transaction(move |tx| {
            if item.is_empty() {
                return Err(DataError::Refused(Refusal::UnknownItem));
            }
            diesel::insert_into(reservations::table).values(reservations::item.eq(item)).execute(tx)?;
            id.blocking_insert_with((), |row| insert(tx, row))
        })
        .await
    }

    async fn book(&self, id: WriteId, item: String, charge: String) -> Result<Written<()>, DataError> {
        self.transaction(move |tx| {
            let order = (orders::item.eq(item), orders::charge.eq(charge));
            diesel::insert_into(orders::table).values(order).execute(tx)?;
            id.blocking_insert_with((), |row| insert(tx, row))
        })
        .await
    }
}

fn insert(tx: &mut PgConnection, row: DoneRow) -> Result<u64, DataError> {
    let values = (done::id.eq(row.id), done::result.eq(row.result));
    Ok(diesel::insert_into(done::table).values(values).execute(tx)? as u64)
}

fn cause(error: DataError) -> BoxError {
    match error {
        DataError::Refused(refusal) => format!("refused: {refusal:?}").into(),
        DataError::Failed(cause) => cause,
    }
}

#[async_trait]
impl DataLayer for Repository {
    type Error = DataError;
    type Refusal = Refusal;

    fn refusal(&self, error: DataError) -> Result<Refusal, BoxError> {
        match error {
            DataError::Refused(refusal) => Ok(refusal),
            DataError::Failed(cause) => Err(cause),
        }
    }

    async fn store_refusal(&self, row: DoneRow) -> Result<(), BoxError> {
        self.transaction(|tx| insert(tx, row)).await.map_err(cause)?;
        Ok(())
    }

    async fn recall(&self, id: &str) -> Result<Option<String>, BoxError> {
        let read = done::table.find(id.to_owned()).select(done::result);
        self.transaction(|tx| Ok(read.first(tx).optional()?)).await.map_err(cause)
    }
}

async fn charge(
    mut op: Operation,
    State((shop, data)): State<(Shop, Repository)>,
    Json(item): Json<String>,
) -> Result<Reply, Problem> {
    let reserve = |id| data.reserve(id, item.clone());
    let reserved = write_once(&mut op, "reserve", MUST_FINISH, &data, reserve).await?;
    reserved.map_err(|_| Problem::new(StatusCode::NOT_FOUND, "This item cannot be reserved"))?;

    let charge = shop.charge_card(&mut op).await?;
    book_once(&mut op, "book", &charge, &data, |id| data.book(id, item, charge.clone())).await?;

    let mut tx = shop.store.begin(op).await?;
    tx.emit(Message::json("order.charged", &charge)?).await?;
    Ok(tx.complete((StatusCode::CREATED, Json(charge))).await?)
}

pub async fn serve(shop: Shop, url: &str, listener: TcpListener) -> Result<(), BoxError> {
    let pool = Pool::builder().min_idle(Some(1)).build(ConnectionManager::new(url))?;
    for table in TABLES {
        diesel::sql_query(table).execute(&mut pool.get()?)?;
    }
    let state = (shop.clone(), Repository(pool));
    let mut service = Service::new(&shop.engine, &shop.store, state.clone());
    let idem = Idempotency::for_account::<Account>(shop.engine);
    let app = service.route("POST /charges", idem.resumable(charge));
    // Another program publishes the events.
    service.without_relay().start();
    Ok(axum::serve(listener, app.layer(Extension(ACCOUNT)).with_state(state)).await?)
}
