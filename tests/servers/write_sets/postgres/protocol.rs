//! Postgres and its poolers both use the code 08P01, for a wrong request and for a broken connection.

use std::time::Duration;

use idem::{Effect, StoredResponse, error::ErrorKind};

use super::{harness, store_of};
use idem_test_support::Running;

/// Ends a charged operation with this statement, which gets one value. Also returns how often it was tried.
async fn book(sql: &'static str) -> (Result<(), ErrorKind>, i64) {
    let harness = harness().await;
    let store = store_of(&harness);
    let setup = "CREATE SEQUENCE tries;
        CREATE FUNCTION breaks_once(int) RETURNS void LANGUAGE plpgsql AS
          $$ BEGIN IF currval('tries') = 1 THEN RAISE protocol_violation; END IF; END $$";
    sqlx::raw_sql(setup).execute(store.pool()).await.unwrap();
    let (running, mut op) = Running::start(store.clone(), "k").await;
    op.effect("charge", Effect::keyed(Duration::from_hours(1)), async |_| Ok(())).await.unwrap();
    let writes = store.write_set(op).execute(sqlx::query("SELECT nextval('tries')"));
    let writes = writes.execute(sqlx::query(sql).bind(1));
    let end = running.end(writes.complete(StoredResponse::new(201, "").unwrap()).await).await;
    (end, sqlx::query_scalar("SELECT last_value FROM tries").fetch_one(store.pool()).await.unwrap())
}

#[tokio::test]
async fn a_missing_value_fails_at_once() {
    assert_eq!(book("SELECT $1::int, $2::int").await, (Err(ErrorKind::RolledBack), 1));
}

#[tokio::test]
async fn the_same_code_from_elsewhere_is_repeated() {
    assert_eq!(book("SELECT breaks_once($1)").await, (Ok(()), 2));
}
