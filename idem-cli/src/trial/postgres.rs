//! The harness of a scratch schema.

#[expect(clippy::expect_used, reason = "a harness fails by panicking")]
mod jobs;

use std::{
    io::{self, IsTerminal as _, Write as _},
    sync::{Arc, OnceLock},
    time::Duration,
};

use idem_conformance::Harness;
use idem_core::{
    BoxError, KeyId,
    admin::{Admin, Search},
};
use idem_postgres::{Distribution, PostgresStore, Settings};
use sqlx::{AssertSqlSafe, PgPool, Row as _};
use tokio::time::sleep;
use tracing::{instrument::WithSubscriber as _, subscriber::NoSubscriber};
use uuid::Uuid;

use super::execute;
use crate::printable;

const DENIED: &str = "42501";
const NEEDS_CREATE: &str = "This command works in a schema of its own, so its role needs the right CREATE on the \
                            database. Grant that, or use a database that the role owns";
const TIME_TO_STOP: Duration = Duration::from_secs(10);

/// The first scratch schema of this process, since `Harness::start` takes no argument.
static FIRST: OnceLock<Schema> = OnceLock::new();

/// A schema that exists only during the command.
#[derive(Clone)]
pub(super) struct Schema {
    pub(super) pool: PgPool,
    pub(super) name: String,
    pub(super) by: Option<Distribution>,
}

impl Schema {
    pub(super) async fn create(
        pool: PgPool,
        name: String,
        by: Option<Distribution>,
    ) -> Result<Self, BoxError> {
        warn_of_publications(&pool).await;
        match execute(&pool, format!("CREATE SCHEMA {name}")).await {
            Err(sqlx::Error::Database(refusal)) if refusal.code().as_deref() == Some(DENIED) => {
                return Err(format!("{}. {NEEDS_CREATE}", refusal.message()).into());
            }
            created => created?,
        }
        let schema = Self { pool, name, by };
        FIRST.get_or_init(|| schema.clone());
        Ok(schema)
    }
}

/// The server and the database, without the login.
pub(super) fn place(pool: &PgPool) -> String {
    let options = pool.connect_options();
    let host = options.get_socket().map_or(options.get_host().into(), |it| it.display().to_string());
    format!("{host}:{}/{}", options.get_port(), options.get_database().unwrap_or_default())
}

/// Every new table joins a publication for all tables, and a subscriber stops at a table that it lacks.
#[expect(clippy::disallowed_methods, reason = "a person takes real time")]
async fn warn_of_publications(pool: &PgPool) {
    // A role that may not read the catalogue only loses the warning.
    let rows =
        sqlx::raw_sql("SELECT pubname::text FROM pg_publication WHERE puballtables").fetch_all(pool).await;
    let names: Vec<String> = rows.iter().flatten().filter_map(|row| row.try_get(0).ok()).collect();
    if names.is_empty() {
        return;
    }
    let say = |text: &str| drop(writeln!(io::stderr(), "{}", printable(text)));
    let place = place(pool);
    say(&format!(
        "warning: {place} publishes all its tables, in {names:?}. A logical subscriber will stop at the scratch \
         tables of this command, and get no later change until you repair it. Use another database of this server."
    ));
    if io::stderr().is_terminal() {
        say(&format!(
            "Nothing is changed there yet. Press Ctrl-C within {} seconds to stop.",
            TIME_TO_STOP.as_secs()
        ));
        sleep(TIME_TO_STOP).await;
    }
}

/// One table in the schema, for one case of the suite or one store of a bench.
pub(super) struct Trial {
    pub(super) store: PostgresStore,
    pub(super) table: String,
}

impl Trial {
    pub(super) async fn create(schema: &Schema) -> Result<Self, BoxError> {
        let Schema { pool, name: schema, by } = schema;
        let table = format!("t{}", Uuid::new_v4().simple());
        let store =
            PostgresStore::with(pool.clone(), Settings::new().for_command().schema(schema)?.table(&table)?)
                .await?;
        let creating = async {
            match *by {
                Some(by) => store.distribute(by).await,
                None => store.migrate().await,
            }
        };
        // The store would warn that its new table knows no key.
        Box::pin(creating).with_subscriber(NoSubscriber::default()).await?;
        Ok(Self { store, table: format!("{schema}.{table}") })
    }
}

#[expect(clippy::expect_used, reason = "a harness fails by panicking")]
#[idem_conformance::async_trait]
impl Harness for Trial {
    async fn start() -> Self {
        Self::create(FIRST.get().expect("a scratch schema")).await.expect("a store")
    }

    async fn emptied(self) -> Self {
        execute(self.store.pool(), format!("TRUNCATE {}", self.table)).await.expect("an empty table");
        self
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.store.clone())
    }

    fn job_store(&self) -> Option<Arc<dyn Search>> {
        Some(Arc::new(self.store.clone()))
    }

    fn has_real_clock(&self) -> bool {
        true
    }

    async fn second(&self) -> Arc<dyn Admin> {
        self.store()
    }

    async fn corrupt_record(&self, id: &KeyId) -> bool {
        let sql = format!("UPDATE {} SET version = -1 WHERE scope = $1 AND key = $2", self.table);
        let damage = sqlx::query(AssertSqlSafe(sql)).bind(id.scope().as_str()).bind(id.key().as_str());
        damage.execute(self.store.pool()).await.expect("a write");
        true
    }

    async fn elapse(&self, by: Duration) {
        idem_conformance::__elapse(self.store.pool(), &self.table, by).await.expect("time passes");
    }
}
