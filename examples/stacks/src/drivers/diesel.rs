//! idem's transactions on diesel-async. Run your queries on `&mut tx.0`.

use diesel::{
    QueryableByName,
    result::Error,
    sql_types::{Nullable, Text},
};
use diesel_async::{
    AnsiTransactionManager as Manager, AsyncPgConnection, RunQueryDsl as _, TransactionManager as _,
    pooled_connection::deadpool::{Object, Pool},
};
use idem::postgres::driver::{DriverError, Transaction};

/// The pool discards a connection that comes back with an open transaction.
pub struct Diesel(pub Object<AsyncPgConnection>);

#[derive(QueryableByName)]
struct Row {
    #[diesel(sql_type = Text)]
    value: String,
}

impl Diesel {
    pub async fn begin(pool: &Pool<AsyncPgConnection>) -> Result<Self, idem::BoxError> {
        let mut connection = pool.get().await?;
        Manager::begin_transaction_sql(&mut *connection, "BEGIN ISOLATION LEVEL READ COMMITTED").await?;
        Ok(Self(connection))
    }
}

impl Transaction for Diesel {
    async fn fetch(&mut self, sql: &str, values: &[Option<String>]) -> Result<Option<String>, DriverError> {
        let mut query = diesel::sql_query(sql).into_boxed();
        for value in values {
            query = query.bind::<Nullable<Text>, _>(value.clone());
        }
        Ok(query.load::<Row>(&mut *self.0).await.map_err(failed)?.pop().map(|row| row.value))
    }

    async fn commit(mut self) -> Result<(), DriverError> {
        Manager::commit_transaction(&mut *self.0).await.map_err(failed)
    }

    async fn rollback(mut self) -> Result<(), DriverError> {
        Manager::rollback_transaction(&mut *self.0).await.map_err(failed)
    }
}

fn failed(error: Error) -> DriverError {
    let code = if let Error::DatabaseError(_, answer) = &error { answer.sqlstate() } else { None };
    DriverError::new(error, code.as_ref().map(|code| code.as_str()))
}
