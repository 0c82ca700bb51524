//! The SQLite store in a file that exists only for one test.

use std::{env, path::Path, sync::Arc, time::Duration};

use async_trait::async_trait;
use idem_core::{
    BoxError, KeyId,
    admin::{Admin, Search},
    encryption::Keyring,
};
use idem_sqlite::SqliteStore;
use sqlx::{AssertSqlSafe, sqlite::SqlitePoolOptions};
use tempfile::TempDir;

use super::Tables;
use crate::Harness;

/// For each table of the application, the query that reads its first 1,000 rows as one text.
const QUERIES: &str = r#"
SELECT t.name, format('SELECT count(*) || ifnull((SELECT group_concat(%s) FROM (SELECT * FROM "%w" LIMIT 1000)), 0) FROM "%w"',
  (SELECT group_concat(format('quote("%w")', c.name), ' || ') FROM pragma_table_info(t.name) c), t.name, t.name)
FROM sqlite_schema t WHERE t.type = 'table' AND t.name NOT GLOB 'idempotency_key*' AND t.name NOT GLOB 'sqlite_*'"#;

/// A migrated [`SqliteStore`] in a new folder, which is deleted with this value.
///
/// A process that is killed leaves the folder behind; its name begins with `idem_scratch_`.
#[derive(Debug)]
pub struct SqliteHarness {
    store: SqliteStore,
    url: String,
    folder: TempDir,
    keyring: Option<Keyring>,
}

impl SqliteHarness {
    /// Creates the folder among the temporary files.
    ///
    /// # Errors
    /// If the folder or the database cannot be created.
    pub async fn new() -> Result<Self, BoxError> {
        Self::in_folder(env::temp_dir()).await
    }

    /// Like [`new`](Self::new), with [encryption](idem_core::encryption) in all stores of this harness.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub async fn new_encrypted(keyring: Keyring) -> Result<Self, BoxError> {
        Self::create(&env::temp_dir(), Some(keyring)).await
    }

    /// Creates the folder in `parent`, for example on the disk that a bench is to measure.
    ///
    /// # Errors
    /// If the folder or the database cannot be created.
    pub async fn in_folder(parent: impl AsRef<Path> + Send) -> Result<Self, BoxError> {
        Self::create(parent.as_ref(), None).await
    }

    async fn create(parent: &Path, keyring: Option<Keyring>) -> Result<Self, BoxError> {
        let folder = tempfile::Builder::new().prefix("idem_scratch_").tempdir_in(parent)?;
        let path = folder.path().to_str().ok_or("the name of the folder must be UTF-8")?;
        let url = format!("sqlite://{}/keys.db", path.replace('%', "%25").replace('?', "%3F"));
        // The store would warn of a file that it has to create.
        tempfile::Builder::new().prefix("keys.db").rand_bytes(0).tempfile_in(&folder)?.keep()?;
        let store = connect(&url, keyring.clone()).await?;
        store.migrate().await?;
        Ok(Self { store, url, folder, keyring })
    }

    /// Returns the store, for the state of your application.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_conformance as conformance}; }
    /// # async fn example(harness: &idem::conformance::SqliteHarness) -> Result<(), idem::BoxError> {
    /// let store = harness.sqlite(); // in a crash test, `trial.harness().sqlite()`
    /// sqlx::query("CREATE TABLE orders (item text, charge text)").execute(store.pool()).await?;
    /// # Ok(()) }
    /// ```
    pub fn sqlite(&self) -> SqliteStore {
        self.store.clone()
    }

    /// Returns the URL of the file, for another process.
    pub fn url(&self) -> &str {
        &self.url
    }

    #[cfg(feature = "suites")]
    pub(crate) fn is_encrypted(&self) -> bool {
        self.keyring.is_some()
    }
}

async fn connect(url: &str, keyring: Option<Keyring>) -> Result<SqliteStore, BoxError> {
    Ok(match keyring {
        Some(keyring) => SqliteStore::connect_encrypted(url, keyring).await?,
        None => SqliteStore::connect(url).await?,
    })
}

#[expect(clippy::expect_used, reason = "a harness fails its test by panicking")]
#[async_trait]
impl Harness for SqliteHarness {
    async fn start() -> Self {
        Self::new().await.expect("cannot create a database for this test")
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.sqlite())
    }

    async fn second(&self) -> Arc<dyn Admin> {
        Arc::new(connect(&self.url, self.keyring.clone()).await.expect("cannot open a second store"))
    }

    async fn emptied(self) -> Self {
        let parent = self.folder.path().parent().expect("the folder was made in another");
        Self::create(parent, self.keyring).await.expect("cannot create a database for this test")
    }

    fn job_store(&self) -> Option<Arc<dyn Search>> {
        Some(Arc::new(self.sqlite()))
    }

    fn tables(&self) -> Option<Tables> {
        // The handler may hold all connections of the store's pool.
        let options = (*self.store.pool().connect_options()).clone().read_only(true);
        let pool = SqlitePoolOptions::new().max_connections(1).connect_lazy_with(options);
        Some(Arc::new(move || {
            let pool = pool.clone();
            Box::pin(async move {
                let mut connection = pool.acquire().await.ok()?;
                let mut tables: Vec<(String, String)> =
                    sqlx::query_as(QUERIES).fetch_all(&mut *connection).await.ok()?;
                for (_, text) in &mut tables {
                    *text =
                        sqlx::query_scalar(AssertSqlSafe(&**text)).fetch_one(&mut *connection).await.ok()?;
                }
                Some(tables)
            })
        }))
    }

    async fn fail_writes(&self, table: &str, fails: bool) -> bool {
        let table = table.replace('"', "\"\"");
        let sql = ["INSERT", "UPDATE", "DELETE"].map(|write| {
            if !fails {
                return format!("DROP TRIGGER IF EXISTS idem_fault_{write};");
            }
            format!(
                "CREATE TRIGGER idem_fault_{write} BEFORE {write} ON \"{table}\"
                 BEGIN SELECT RAISE(ABORT, 'a fault of the crash test'); END;"
            )
        });
        sqlx::raw_sql(AssertSqlSafe(sql.concat())).execute(self.store.pool()).await.is_ok()
    }

    fn has_real_clock(&self) -> bool {
        true
    }

    async fn corrupt_record(&self, id: &KeyId) -> bool {
        let damage =
            sqlx::query("UPDATE idempotency_key SET operation = x'00' WHERE scope = $1 AND key = $2");
        let damage = damage.bind(id.scope().as_str()).bind(id.key().as_str());
        damage.execute(self.sqlite().pool()).await.expect("a write");
        true
    }

    async fn elapse(&self, by: Duration) {
        self.store.__elapse(by).await.expect("cannot move the times");
    }
}
