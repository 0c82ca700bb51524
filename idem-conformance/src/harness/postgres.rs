//! The Postgres store in a database that exists only for one test.

mod clock;

use std::{env, fmt, sync::Arc, thread, time::Duration};

use async_trait::async_trait;
use idem_core::{
    BoxError, KeyId,
    admin::{Admin, Search},
    encryption::Keyring,
    store::OperationId,
};
use idem_postgres::{PostgresStore, Settings};
use sqlx::{
    AssertSqlSafe, Connection as _, PgConnection, PgPool,
    postgres::{PgConnectOptions, PgPoolOptions},
};
use tokio::{runtime, task::yield_now, time::timeout};

use super::Tables;
use crate::Harness;

const ADMINISTER_WITHIN: Duration = Duration::from_secs(30);

/// Drops what the test has created, and empties the store. The store has a schema of its own, so that it
/// needs no new migration.
const EMPTY: &str = "
DO $$ DECLARE name text; BEGIN
  SET LOCAL lock_timeout = '10s';
  FOR name IN SELECT nspname FROM pg_namespace
              WHERE nspname !~ '^pg_' AND nspname NOT IN ('information_schema', 'idem_store') LOOP
    EXECUTE format('DROP SCHEMA %I CASCADE', name);
  END LOOP;
  CREATE SCHEMA public;
  FOR name IN SELECT tablename FROM pg_tables
              WHERE schemaname = 'idem_store' AND tablename !~ '_(late|migration)' LOOP
    EXECUTE format('DELETE FROM idem_store.%I', name);
  END LOOP;
END $$";

/// Whether the test has created types other than tables and arrays. 16384 is the first id of a user's object.
const HAS_TYPES: &str = "
SELECT EXISTS (SELECT FROM pg_type t LEFT JOIN pg_class c ON c.oid = t.typrelid
               WHERE t.oid >= 16384 AND t.typcategory <> 'A' AND coalesce(c.relkind, 'c') = 'c')";

/// For each table of the application, a query whose result changes with each commit that writes its rows.
const QUERIES: &str = "
SELECT tablename::text, format('SELECT concat(count(*), '' '', sum(xmin::text::bigint)) FROM %I.%I', schemaname, tablename)
FROM pg_tables WHERE schemaname !~ '^pg_' AND schemaname NOT IN ('information_schema', 'idem_store')";

/// Gives the statements that make each write to the table `$1` fail with an I/O error.
const FAULT: &str = "
SELECT format('CREATE FUNCTION idem_store.fault() RETURNS trigger LANGUAGE plpgsql
    AS $$ BEGIN RAISE io_error USING MESSAGE = ''a fault of the crash test''; END $$;
  CREATE TRIGGER idem_fault BEFORE INSERT OR UPDATE OR DELETE ON %I.%I
    FOR EACH ROW EXECUTE FUNCTION idem_store.fault()', schemaname, tablename)
FROM pg_tables WHERE tablename = $1 AND schemaname !~ '^pg_' AND schemaname NOT IN ('information_schema', 'idem_store')";

/// A migrated [`PostgresStore`] in a new database, which is dropped with this value.
///
/// No table of an existing database is read or written. [`Harness::start`] finds the server in the variable
/// `DATABASE_URL`. [`Harness::emptied`] also drops the tables that the test has created. A process that is
/// killed leaves its database behind; the name begins with `idem_scratch_`.
pub struct PostgresHarness {
    store: PostgresStore,
    database: Scratch,
}

impl PostgresHarness {
    /// Creates a database on the server of `url`. The role needs `CREATEDB`, and on Postgres 14 has to be a
    /// superuser, because the schema `public` does not belong to the owner of a database there.
    ///
    /// # Errors
    /// If the URL is malformed, or the server does not create the database within 30 seconds.
    ///
    /// # Cancel safety
    /// A dropped call may leave the database behind.
    pub async fn connect(url: &str) -> Result<Self, BoxError> {
        Self::on(url, None).await
    }

    /// Like [`connect`](Self::connect), with [encryption](idem_core::encryption) in all stores of this harness.
    ///
    /// # Errors
    /// As for [`connect`](Self::connect).
    ///
    /// # Cancel safety
    /// As for [`connect`](Self::connect).
    pub async fn connect_encrypted(url: &str, keyring: Keyring) -> Result<Self, BoxError> {
        Self::on(url, Some(keyring)).await
    }

    async fn on(url: &str, keyring: Option<Keyring>) -> Result<Self, BoxError> {
        let database = Scratch::create(url.parse()?, keyring).await?;
        let store = database.store().await?;
        // A pooler may send every name to one database, whose tables `emptied` would drop.
        let reached: String = sqlx::query_scalar("SELECT current_database()").fetch_one(store.pool()).await?;
        if reached != database.name {
            return Err(
                "the server led to another database than the new one; connect without a pooler".into()
            );
        }
        sqlx::raw_sql("CREATE SCHEMA idem_store").execute(store.pool()).await?;
        store.migrate().await?;
        Ok(Self { store, database })
    }

    /// Returns the store, for the state of your application. Its pool leads to the new database.
    pub fn postgres(&self) -> PostgresStore {
        self.store.clone()
    }
}

#[expect(clippy::expect_used, reason = "a harness fails its test by panicking")]
#[async_trait]
impl Harness for PostgresHarness {
    async fn start() -> Self {
        let url = env::var("DATABASE_URL").expect("DATABASE_URL has to name a Postgres server");
        Self::connect(&url).await.expect("cannot start a store on the server of DATABASE_URL")
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.postgres())
    }

    async fn second(&self) -> Arc<dyn Admin> {
        Arc::new(self.database.store().await.expect("cannot open a second store"))
    }

    async fn emptied(mut self) -> Self {
        let has_types = sqlx::query_scalar(HAS_TYPES).fetch_one(self.store.pool()).await;
        let emptied = sqlx::raw_sql(EMPTY).execute(self.store.pool()).await;
        emptied.expect("cannot empty the database of this test");
        // A connection remembers the ids of types, and the next ones get other ids.
        if has_types.expect("cannot list the types") {
            drop(timeout(ADMINISTER_WITHIN, self.store.pool().close()).await);
            self.store = self.database.store().await.expect("cannot open the store again");
        }
        self
    }

    fn job_store(&self) -> Option<Arc<dyn Search>> {
        Some(Arc::new(self.postgres()))
    }

    fn tables(&self) -> Option<Tables> {
        // The handler may hold all connections of the store's pool, or the lock of a table.
        let options =
            self.database.server.clone().database(&self.database.name).options([("lock_timeout", "100")]);
        let pool = PgPoolOptions::new().max_connections(1).connect_lazy_with(options);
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
        let pool = self.store.pool();
        if !fails {
            return sqlx::raw_sql("DROP FUNCTION IF EXISTS idem_store.fault CASCADE")
                .execute(pool)
                .await
                .is_ok();
        }
        let sql = sqlx::query_scalar::<_, String>(FAULT).bind(table).fetch_one(pool).await;
        let Ok(sql) = sql else { return false };
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(pool).await.is_ok()
    }

    fn has_real_clock(&self) -> bool {
        true
    }

    async fn corrupt_record(&self, id: &KeyId) -> bool {
        let damage =
            sqlx::query("UPDATE idem_store.idempotency_key SET version = -1 WHERE scope = $1 AND key = $2");
        let damage = damage.bind(id.scope().as_str()).bind(id.key().as_str());
        damage.execute(self.store.pool()).await.expect("cannot damage the record");
        true
    }

    async fn elapse(&self, by: Duration) {
        elapse(self.store.pool(), "idem_store.idempotency_key", by).await.expect("cannot move the times");
    }
}

/// Shows nothing of the server's address.
impl fmt::Debug for PostgresHarness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresHarness").field("database", &self.database.name).finish_non_exhaustive()
    }
}

/// Moves the times of `table`, which is SQL, and of the tables beside it into the past. Not a stable
/// interface.
///
/// # Errors
/// The error of the server.
pub async fn elapse(pool: &PgPool, table: &str, by: Duration) -> Result<(), sqlx::Error> {
    let sql = clock::moved_back(table, &[clock::KEYS, clock::OTHERS].concat(), by);
    sqlx::raw_sql(AssertSqlSafe(sql)).execute(pool).await.map(drop)
}

struct Scratch {
    server: PgConnectOptions,
    name: String,
    keyring: Option<Keyring>,
}

impl Scratch {
    async fn create(server: PgConnectOptions, keyring: Option<Keyring>) -> Result<Self, BoxError> {
        let name = format!("idem_scratch_{}", OperationId::random()).replace('-', "");
        // No client can connect to template0, so the copy never waits.
        let created = administer(&server, format!("CREATE DATABASE {name} TEMPLATE template0")).await;
        created.map_err(|error| format!("cannot create a database for this test: {error}"))?;
        Ok(Self { server, name, keyring })
    }

    async fn store(&self) -> Result<PostgresStore, BoxError> {
        let options =
            self.server.clone().database(&self.name).options([("search_path", "public,idem_store")]);
        // The crash tests look for commits between two polls. On a busy machine, one poll could otherwise read
        // the reply to a statement and run the whole next one.
        let pool = PgPoolOptions::new().max_connections(16).before_acquire(|_, _| {
            Box::pin(async {
                yield_now().await;
                Ok(true)
            })
        });
        let pool = pool.connect_lazy_with(options);
        // A server for tests need not pass `check`.
        let settings = Settings::new().schema("idem_store")?.for_command();
        Ok(PostgresStore::with(pool, self.keyring.iter().cloned().fold(settings, Settings::keyring)).await?)
    }
}

impl Drop for Scratch {
    #[expect(clippy::print_stderr, reason = "a drop cannot return an error")]
    fn drop(&mut self) {
        let dropping = || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(administer(&self.server, format!("DROP DATABASE {} WITH (FORCE)", self.name)))
        };
        // The thread of the test is inside a runtime, and cannot block on another.
        if let Ok(Err(error)) = thread::scope(|scope| scope.spawn(dropping).join()) {
            eprintln!("drop the database {} yourself: {error}", self.name);
        }
    }
}

async fn administer(server: &PgConnectOptions, statement: String) -> Result<(), BoxError> {
    let work = async {
        let mut connection = PgConnection::connect_with(server).await?;
        sqlx::query(AssertSqlSafe(statement)).execute(&mut connection).await?;
        connection.close().await
    };
    Ok(timeout(ADMINISTER_WITHIN, work).await??)
}
