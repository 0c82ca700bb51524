//! Writes tables anew, so that nothing of their deleted rows is left in the file.
//!
//! `secure_delete` is not enough: when a row moves to another page, a copy can stay in the unused part of the
//! old page. `VACUUM` would remove that copy, but it also rewrites the application's tables, and may renumber
//! their rows.

use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _};
use tokio::time::timeout_at;

use super::{Database, error::Failure};

/// Reads the definition of the table first, and then those of its indexes and triggers, the application's
/// included.
const DEFINITIONS: &str =
    "SELECT sql FROM sqlite_schema WHERE tbl_name = $1 AND sql IS NOT NULL ORDER BY type <> 'table'";

impl Database {
    /// Drops the table and creates it again with the same rows, under the write lock. No trigger fires, and
    /// foreign keys are off.
    pub(crate) async fn rewrite(&self, table: &'static str) -> Result<(), Failure> {
        let _writer_lock =
            timeout_at(self.deadline(), self.writer.lock()).await.map_err(|_| Failure::busy())?;
        self.files.verify()?;
        let options = self.options.clone().foreign_keys(false).pragma("cache_size", "-32768");
        let mut connection = options.disable_statement_logging().connect().await?;
        let mut tx = connection.begin_with("BEGIN IMMEDIATE").await?;
        let mut steps: Vec<String> = sqlx::query_scalar(DEFINITIONS).bind(table).fetch_all(&mut *tx).await?;
        steps.insert(steps.len().min(1), format!("INSERT INTO main.{table} SELECT * FROM temp.kept"));
        steps.insert(
            0,
            format!("CREATE TEMP TABLE kept AS SELECT * FROM main.{table}; DROP TABLE main.{table}"),
        );
        for step in steps {
            sqlx::raw_sql(AssertSqlSafe(step)).execute(&mut *tx).await?;
        }
        tx.commit().await.map_err(|error| Failure::from(error).at_commit())?;
        Ok(connection.close().await?)
    }
}
