//! The schema of the journal's table.

#![cfg(feature = "__test")]

use http::Request;
use idem_test_support::{Database, postgres};

use super::*;
use crate::{Draft, Host, Journal as _, draft::random_key, journal::Entry};

fn entry() -> Entry {
    let draft = Draft::new(Request::post("https://a.example/").body("a body").unwrap());
    Entry::new("order-1", random_key(), draft, &Host::idem(), crate::clock::now())
}

/// Opens the journal on connections with these settings, as after a restart.
async fn restarted(database: &Database, setting: (&str, &str)) -> Result<PostgresJournal, StoreError> {
    let options = database.options().options([setting]);
    PostgresJournal::open(PgPool::connect_lazy_with(options)).await
}

#[tokio::test]
async fn a_schema_that_comes_first_in_the_search_path_hides_no_intent() {
    let database = postgres().database().await;
    let pool = database.pool(1).await;
    let journal = restarted(&database, ("search_path", "public")).await.unwrap();
    assert!(journal.add(&entry()).await.unwrap());
    sqlx::raw_sql("CREATE SCHEMA service").execute(&pool).await.unwrap();
    let journal = restarted(&database, ("search_path", "service, public")).await.unwrap();
    assert!(!journal.add(&entry()).await.unwrap(), "the intent has its key already");

    let refused =
        restarted(&database, ("search_path", "service")).await.expect_err("the intents are elsewhere");
    assert_eq!(refused.kind(), StoreErrorKind::Invalid);
    assert!(refused.to_string().contains("public"), "{refused}");
    let other = PostgresJournal::open_in(pool, "service").await.expect("the operator has decided");
    assert!(other.add(&entry()).await.unwrap(), "a journal of its own");
    let two = restarted(&database, ("search_path", "service, public")).await.expect_err("there are two");
    assert!(two.to_string().contains("open_in"), "{two}");
}

#[tokio::test]
async fn a_journal_whose_rows_are_hidden_is_refused() {
    let database = postgres().database().await;
    PostgresJournal::open(database.pool(1).await).await.unwrap();
    let hide = "ALTER TABLE idem_intent ENABLE ROW LEVEL SECURITY";
    sqlx::raw_sql(hide).execute(&database.pool(1).await).await.unwrap();
    // Every server has this role, and it is no superuser.
    let refused = restarted(&database, ("role", "pg_monitor")).await.expect_err("it sees no intent");
    assert!(refused.to_string().contains("row level security"), "{refused}");
}

#[tokio::test]
async fn a_new_role_gets_no_second_journal_beside_one_that_it_cannot_see() {
    let database = postgres().database().await;
    let pool = database.pool(1).await;
    sqlx::raw_sql("CREATE SCHEMA former; GRANT ALL ON SCHEMA public TO pg_monitor")
        .execute(&pool)
        .await
        .unwrap();
    PostgresJournal::open_in(pool, "former").await.unwrap();
    let refused =
        restarted(&database, ("role", "pg_monitor")).await.expect_err("each name would get a new key");
    assert_eq!(refused.kind(), StoreErrorKind::Invalid);
    assert!(refused.to_string().contains("former") && refused.to_string().contains("USAGE"), "{refused}");

    let tenant = PgPool::connect_lazy_with(database.options().options([("role", "pg_monitor")]));
    assert!(PostgresJournal::open_in(tenant, "public").await.unwrap().add(&entry()).await.unwrap());
    let own = restarted(&database, ("role", "pg_monitor")).await.expect("it has a journal of its own");
    assert!(!own.add(&entry()).await.unwrap());
}
