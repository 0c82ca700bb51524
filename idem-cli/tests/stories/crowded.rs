//! What a search costs Postgres among many unrelated records.

use std::time::{Duration, SystemTime};

use idem::{
    Fingerprint, KeyId, PostgresStore, Scope, StoredResponse,
    admin::{Admin as _, Search as _, copy::Row},
    store::{ClaimRequest, OperationId, Record, RecoveryPoint, RepeatUntil, State, state},
};
use idem_test_support::{Database, Proxy, postgres};
use serde_json::Value;

use crate::world::idem;

const COMPLETED: u32 = 20_000;
const DOUBTS: u32 = 2_000;
const HOUR: Duration = Duration::from_hours(1);

/// The charges after the completed ones are in doubt. The first of those is for the last paid invoice.
fn charge(number: u32, now: SystemTime) -> Row {
    let at = now - 2 * HOUR + Duration::from_millis(number.into());
    let id = KeyId::new(
        Scope::new(number % 100).expect("valid"),
        format!("order-{number}").parse().expect("valid"),
    );
    let request = ClaimRequest::new(id, Fingerprint::of(&number.to_string()).finish(), HOUR, 24 * HOUR);
    let claimed =
        state::claim(None, &request.expect("valid"), at, OperationId::random()).write.expect("valid");
    let (state, repeat_until, outcome) = if number < COMPLETED {
        let response = StoredResponse::new(201, "paid").expect("valid");
        (State::Completed { response, ended_at: at }, RepeatUntil::Always, r#""result":"ch_1""#)
    } else {
        (State::InProgress, RepeatUntil::Never, r#""open":"never""#)
    };
    let invoice = number - u32::from(number == COMPLETED);
    let effect = format!(r#"{{"name":"charge",{outcome},"reference":"invoice {invoice}"}}"#);
    let point = RecoveryPoint::new(1, "charge", format!(r#"{{"v":2,"effects":[{effect}]}}"#)).ok();
    Row::Record(Record { state, repeat_until, checkpoint: 1, point, ..claimed }.into())
}

async fn crowded() -> Database {
    let database = postgres().database().await;
    let store = PostgresStore::connect(&database.url()).await.expect("valid");
    store.migrate().await.expect("valid");
    let (_, now) = store.place().await.expect("the time");
    let rows: Vec<_> = (0..COMPLETED + DOUBTS).map(|number| charge(number, now)).collect();
    for batch in rows.chunks(1000) {
        store.import_rows(batch).await.expect("valid");
    }
    sqlx::raw_sql("ANALYZE").execute(store.pool()).await.expect("valid");
    store.pool().close().await;
    database
}

/// A connection reports its reads at the latest when it ends.
async fn rows_read(database: &Database) -> i64 {
    let own = database.pool(1).await;
    let others = "SELECT count(*) FROM pg_stat_activity
        WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()";
    while sqlx::query_scalar::<_, i64>(others).fetch_one(&own).await.expect("valid") > 0 {
        sqlx::raw_sql("SELECT pg_sleep(0.02)").execute(&own).await.expect("a pause");
    }
    let read =
        "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'idempotency_key'";
    let read = sqlx::query_scalar(read).fetch_one(&own).await.expect("valid");
    own.close().await;
    read
}

#[tokio::test]
async fn find_reads_the_waiting_operations_in_pages() {
    let (database, proxy) = (crowded().await, Proxy::to(postgres().addr()).await);
    let reference = format!("invoice {}", COMPLETED + 7);
    let said = idem(&proxy.url(&database), &["find", &reference]).await;
    assert!(said.code == 0 && said.text.contains("in doubt"), "{said:?}");
    assert!(proxy.statements().len() <= 100, "{}", proxy.statements().len());
}

#[tokio::test]
async fn the_search_for_a_twin_does_not_read_all_records_for_each_page() {
    let database = crowded().await;
    let (url, key) = (database.url(), format!("order-{COMPLETED}"));
    let shown: Value =
        serde_json::from_str(&idem(&url, &["show", &key, "--json"]).await.text).expect("valid");
    let seen =
        format!("{}@{}", shown["name"].as_str().expect("valid"), shown["version"].as_str().expect("valid"));
    let before = rows_read(&database).await;
    let said = idem(&url, &["settle", &seen, "--not-done=charge", "--why=checked", "--yes"]).await;
    assert!(said.code == 0 && said.text.contains("has completed with the same effect"), "{said:?}");
    let read = rows_read(&database).await - before;
    assert!(read < 15 * i64::from(COMPLETED), "{read}");
}
