//! The harness of a scratch schema.

#[expect(clippy::expect_used, reason = "a harness fails by panicking")]
mod jobs;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use idem_conformance::Harness;
use idem_core::{
    BoxError,
    admin::{Admin, Search},
};
use idem_postgres::{Distribution, PostgresStore, Settings};
use sqlx::PgPool;
use uuid::Uuid;

use super::execute;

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
    ) -> Result<Self, sqlx::Error> {
        execute(&pool, format!("CREATE SCHEMA {name}")).await?;
        let schema = Self { pool, name, by };
        FIRST.get_or_init(|| schema.clone());
        Ok(schema)
    }
}

/// One table in the schema, for one case of the suite or one store of a bench.
pub(super) struct Trial {
    store: PostgresStore,
    table: String,
}

impl Trial {
    pub(super) async fn create(schema: &Schema) -> Result<Self, BoxError> {
        let Schema { pool, name: schema, by } = schema;
        let table = format!("t{}", Uuid::new_v4().simple());
        let store = PostgresStore::with(pool.clone(), Settings::new().schema(schema)?.table(&table)?).await?;
        match *by {
            Some(by) => store.distribute(by).await?,
            None => store.migrate().await?,
        }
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

    async fn elapse(&self, by: Duration) {
        idem_conformance::__elapse(self.store.pool(), &self.table, by).await.expect("time passes");
    }
}
