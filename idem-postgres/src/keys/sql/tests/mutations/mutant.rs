//! Stores with a mutated statement.

use std::{
    cell::RefCell,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use idem_conformance::{Harness, async_trait};
use idem_core::admin::Admin;
use idem_test_support::elapse;
use sqlx::{AssertSqlSafe, PgPool, SqlSafeStr as _, SqlStr};

use super::find::mutations;
use crate::{
    PostgresStore, Settings,
    keys::{
        group::Groups,
        sql::{JUDGE, RECORD, Sql},
    },
};

/// One change of one statement, or of a text that several statements share.
#[derive(Clone, Debug)]
pub(super) struct Mutant {
    pub(super) statement: &'static str,
    /// The name of the statement, and the change.
    pub(super) name: String,
    /// The text before the change.
    shipped: String,
    mutated: String,
}

/// Every mutant of the shipped statements.
pub(super) fn mutants() -> Vec<Mutant> {
    let statements = Sql::of("{table}", "{late}", "{decision}");
    let shared = [("judge", JUDGE), ("record", RECORD)];
    let mut mutants = Vec::new();
    for (statement, shipped) in statements.each().into_iter().chain(shared) {
        // A text that several statements share has its own mutants.
        let is_shared = shared.contains(&(statement, shipped));
        let own = if is_shared {
            shipped.to_owned()
        } else {
            shipped.replace(JUDGE, "{judge}").replace(RECORD, "{record}")
        };
        for (change, text) in mutations(&own) {
            let mutated = text.replace("{judge}", JUDGE).replace("{record}", RECORD);
            mutants.push(Mutant {
                statement,
                name: format!("{statement}: {change}"),
                shipped: shipped.to_owned(),
                mutated,
            });
        }
    }
    mutants
}

impl Mutant {
    /// How different this mutant is from the named one. Tests that kill similar mutants are tried first.
    pub(super) fn distance(&self, name: &str) -> u8 {
        let (statement, change) = name.split_once(": ").unwrap_or_default();
        u8::from(statement != self.statement) + u8::from(!self.name.ends_with(&format!(": {change}")))
    }

    pub(super) fn statements(&self, settings: &Settings) -> Sql {
        let names = [
            ("{table}", settings.qualified()),
            ("{late}", settings.beside("late")),
            ("{decision}", settings.beside("decision")),
        ];
        let mutate = |text: SqlStr| {
            let text = text.as_str().replace(&self.shipped, &self.mutated);
            let text = names.iter().fold(text, |text, (place, name)| text.replace(place, name));
            AssertSqlSafe(text).into_sql_str()
        };
        macro_rules! each {
            ($($name:ident)+) => {{
                let Sql { $($name),+ } = Sql::of("{table}", "{late}", "{decision}");
                Sql { $($name: mutate($name)),+ }
            }};
        }
        each!(claim look take wipe reissue renew checkpoint complete release resolve decisions sweep flag stuck find fence)
    }
}

thread_local! {
    /// The stores that this thread opens have the statements of this mutant.
    pub(super) static MUTANT: RefCell<Option<Mutant>> = const { RefCell::new(None) };
    /// A store in the database for the tables that this thread creates.
    pub(super) static STORE: RefCell<Option<PostgresStore>> = const { RefCell::new(None) };
}

/// Opens the store for every test of the parent module.
pub(in crate::keys::sql::tests) async fn open(pool: PgPool, settings: Settings) -> PostgresStore {
    mutated(PostgresStore::with(pool, settings).await.expect("a store"))
}

fn mutated(mut store: PostgresStore) -> PostgresStore {
    if let Some(mutant) = MUTANT.with_borrow(Clone::clone) {
        store.sql = Arc::new(mutant.statements(&store.settings));
    }
    store
}

/// A store with its own table in a shared database, since a failed test may leave calls under way.
pub(super) struct OwnTable(PostgresStore);

#[async_trait]
impl Harness for OwnTable {
    async fn start() -> Self {
        static TABLES: AtomicU64 = AtomicU64::new(0);
        let mut store = STORE.with_borrow(Clone::clone).expect("a lane");
        let table = format!("key_{}", TABLES.fetch_add(1, Ordering::Relaxed));
        let create = format!(
            "CREATE TABLE {table} (LIKE idempotency_key INCLUDING ALL);
             CREATE TABLE {table}_decision (LIKE idempotency_key_decision INCLUDING ALL);
             CREATE TABLE {table}_late (LIKE idempotency_key_late INCLUDING ALL);
             INSERT INTO {table}_late SELECT * FROM idempotency_key_late"
        );
        sqlx::raw_sql(AssertSqlSafe(create)).execute(store.pool()).await.expect("a table");
        // All stores share the connections, and the inbox and the outbox, which stay empty.
        store.settings = Arc::new(Settings::clone(&store.settings).table(&table).expect("a name"));
        let names = ["late", "decision"].map(|name| store.settings.beside(name));
        store.sql = Arc::new(Sql::of(&store.settings.qualified(), &names[0], &names[1]));
        store.groups = Groups::new(&store.sessions, &store.settings);
        store.next_table = Arc::default();
        Self(mutated(store))
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.0.clone())
    }

    async fn second(&self) -> Arc<dyn Admin> {
        self.store()
    }

    async fn elapse(&self, by: Duration) {
        elapse(self.0.pool(), &self.0.settings.table, by).await;
    }
}
