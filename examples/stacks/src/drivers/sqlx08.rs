//! idem's transactions on sqlx 0.8. Run your queries on `&mut *tx.0`.

use idem::postgres::driver::{DriverError, Transaction};
use sqlx::{PgPool, PgTransaction};

pub struct Sqlx08(pub PgTransaction<'static>);

impl Sqlx08 {
    pub async fn begin(pool: &PgPool) -> sqlx::Result<Self> {
        pool.begin_with("BEGIN ISOLATION LEVEL READ COMMITTED").await.map(Self)
    }
}

impl Transaction for Sqlx08 {
    async fn fetch(&mut self, sql: &str, values: &[Option<String>]) -> Result<Option<String>, DriverError> {
        // Unnamed statements work behind every pooler. Without one, `true` saves a round trip.
        let mut query = sqlx::query_scalar(sql).persistent(false);
        for value in values {
            query = query.bind(value);
        }
        Ok(query.fetch_all(&mut *self.0).await.map_err(failed)?.pop())
    }

    async fn commit(self) -> Result<(), DriverError> {
        self.0.commit().await.map_err(failed)
    }

    async fn rollback(self) -> Result<(), DriverError> {
        self.0.rollback().await.map_err(failed)
    }
}

fn failed(error: sqlx::Error) -> DriverError {
    DriverError::new(&error, error.as_database_error().and_then(|answer| answer.code()).as_deref())
}
