//! idem's transactions on SeaORM. Run your queries on `&tx.0`.

use idem::postgres::driver::{DriverError, Transaction};
use sea_orm::{
    ConnectionTrait as _, DatabaseConnection, DatabaseTransaction, DbBackend, DbErr, IsolationLevel,
    RuntimeErr, Statement, TransactionTrait as _,
};

pub struct SeaOrm(pub DatabaseTransaction);

impl SeaOrm {
    pub async fn begin(db: &DatabaseConnection) -> Result<Self, DbErr> {
        db.begin_with_config(Some(IsolationLevel::ReadCommitted), None).await.map(Self)
    }
}

impl Transaction for SeaOrm {
    async fn fetch(&mut self, sql: &str, values: &[Option<String>]) -> Result<Option<String>, DriverError> {
        let values = values.iter().cloned().map(Into::into);
        let statement = Statement::from_sql_and_values(DbBackend::Postgres, sql, values);
        let rows = self.0.query_all_raw(statement).await.map_err(failed)?;
        rows.first().map(|row| row.try_get("", "value")).transpose().map_err(failed)
    }

    async fn commit(self) -> Result<(), DriverError> {
        self.0.commit().await.map_err(failed)
    }

    async fn rollback(self) -> Result<(), DriverError> {
        self.0.rollback().await.map_err(failed)
    }
}

fn failed(error: DbErr) -> DriverError {
    let answer = match &error {
        DbErr::Query(RuntimeErr::SqlxError(it)) | DbErr::Exec(RuntimeErr::SqlxError(it)) => {
            it.as_database_error()
        }
        _ => None,
    };
    DriverError::new(&error, answer.and_then(|answer| answer.code()).as_deref())
}
