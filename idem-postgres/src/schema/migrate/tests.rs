//! Migrations while other sessions use the tables.

use idem_core::{Fingerprint, KeyId, KeyStore as _, Scope, fingerprint::Fingerprints, store::ClaimRequest};
use idem_test_support::{Database, postgres};
use sqlx::PgPool;

use super::*;

/// The migrations of the next version, which changes the table of the keys.
fn next() -> Vec<Migration> {
    let wider = Migration { sql: "ALTER TABLE {table} ADD COLUMN note text", oldest_code: 1 };
    MIGRATIONS.into_iter().chain([wider]).collect()
}

/// Tables of the present version, and a store with so many connections.
async fn tables(connections: u32) -> (Database, PostgresStore) {
    let database = postgres().database().await;
    let store = PostgresStore::new(database.pool(connections).await).await.expect("a store");
    store.migrate().await.expect("the tables");
    (database, store)
}

/// Claims a hundred keys.
async fn serve(store: &PostgresStore) {
    for number in 0..100 {
        let id = KeyId::new(Scope::new("tenant").unwrap(), format!("key-{number}").parse().unwrap());
        let print = Fingerprints::new(Fingerprint::from_bytes([1; 33]));
        let request = ClaimRequest::new(id, print, Duration::from_mins(1), Duration::from_hours(1)).unwrap();
        drop(store.claim(&request).await.expect("a request is served"));
    }
}

async fn has_changed(pool: &PgPool) -> bool {
    let column = "SELECT count(*) = 1 FROM information_schema.columns WHERE column_name = 'note'";
    sqlx::query_scalar(column).fetch_one(pool).await.unwrap()
}

#[tokio::test]
async fn requests_are_served_while_a_migration_waits_for_a_backup() {
    let (database, store) = tables(4).await;
    let direct = database.pool(1).await;
    let mut backup = direct.begin().await.unwrap();
    sqlx::query("LOCK TABLE idempotency_key IN ACCESS SHARE MODE").execute(&mut *backup).await.unwrap();

    let given_up = store.migrate_by(&next(), 1).await.expect_err("the table is in use");
    assert_eq!(given_up.kind(), StoreErrorKind::Unavailable);
    assert!(given_up.to_string().contains("backup") && !has_changed(store.pool()).await, "{given_up}");

    let next = next();
    let served = async {
        serve(&store).await;
        backup.commit().await.unwrap();
    };
    let (migrated, ()) = tokio::join!(store.migrate_by(&next, ATTEMPTS), served);
    migrated.expect("the backup has ended");
    assert!(has_changed(store.pool()).await);
}

#[tokio::test]
async fn processes_that_wait_for_a_migration_leave_the_connections_to_requests() {
    // The pool stands for a pooler with two connections to the server.
    let (database, store) = tables(2).await;
    let mut other = database.pool(1).await.begin().await.unwrap();
    sqlx::query("SELECT pg_advisory_xact_lock(hashtextextended($1, 0))")
        .bind(store.settings.beside(LOG))
        .execute(&mut *other)
        .await
        .unwrap();
    let next = next();
    let served = async {
        serve(&store).await;
        other.commit().await.unwrap();
    };
    let (one, two, ()) =
        tokio::join!(store.migrate_by(&next, ATTEMPTS), store.migrate_by(&next, ATTEMPTS), served);
    one.and(two).expect("the other process has ended");
    assert!(has_changed(store.pool()).await);
}

#[tokio::test]
async fn a_process_of_the_previous_version_restarts_unless_a_migration_forbids_it() {
    let (_database, store) = tables(1).await;
    store.migrate_by(&next(), 1).await.expect("the next version starts");
    store.migrate().await.expect("the present version restarts");
    serve(&store).await;

    let breaking =
        Migration { sql: "ALTER TABLE {table} RENAME key TO client_key", oldest_code: VERSION + 2 };
    let after_next: Vec<_> = next().into_iter().chain([breaking]).collect();
    store.migrate_by(&after_next, 1).await.expect("the version after it starts");
    for old in [&MIGRATIONS[..], &next()] {
        let refused = store.migrate_by(old, 1).await.expect_err("it cannot use the tables");
        assert_eq!(refused.kind(), StoreErrorKind::Invalid);
        assert!(refused.to_string().contains("update it"), "{refused}");
    }
}
