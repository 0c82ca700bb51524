//! Cancelling, remembering, erasing and moving keys, with the engine on real stores.

#![expect(clippy::disallowed_methods, reason = "a test owns its tasks")]

mod cancelling;
mod dead_letters;
mod erasing;
mod moving;
mod shop;
mod statistics;

use idem::{
    KeyId, Scope,
    admin::{
        Admin,
        copy::{Row, Table},
    },
    conformance::PostgresHarness,
    store::Key,
};

fn id(scope: &str, key: impl std::fmt::Display) -> KeyId {
    KeyId::new(Scope::new(scope).unwrap(), Key::new(&key.to_string()).unwrap())
}

async fn on_postgres() -> PostgresHarness {
    PostgresHarness::connect(&idem_test_support::postgres().url()).await.unwrap()
}

/// All rows of a table.
async fn rows(store: &dyn Admin, table: Table) -> Vec<Row> {
    let mut rows = Vec::new();
    loop {
        let page = store.export_rows(table, rows.last()).await.unwrap();
        if page.is_empty() {
            return rows;
        }
        rows.extend(page);
    }
}
