//! Rows that no store could have written.

use idem_core::{KeyStore, admin::Admin, error::StoreErrorKind};
use idem_test_support::postgres;

use super::rig::{RETENTION, Rig, answer, asks, id, kind, patient};

/// A completed record in a table without constraints, so that the tests can write impossible rows.
async fn unguarded() -> Rig {
    let rig = Rig::on(postgres(), 2, patient()).await;
    let claim = rig.take(&id("k")).await;
    rig.store.complete(&claim, &answer(), RETENTION).await.unwrap();
    rig.sql(
        "DO $$ DECLARE name text; BEGIN
           FOR name IN SELECT conname FROM pg_constraint WHERE conrelid = 'idempotency_key'::regclass AND contype = 'c'
           LOOP EXECUTE format('ALTER TABLE idempotency_key DROP CONSTRAINT %I', name); END LOOP;
           FOR name IN SELECT unnest(ARRAY['lease_until', 'repeat_until', 'expires_at', 'fingerprint'])
           LOOP EXECUTE format('ALTER TABLE idempotency_key ALTER %I DROP NOT NULL', name); END LOOP;
         END $$",
    )
    .await;
    rig
}

#[tokio::test]
pub(super) async fn impossible_rows_are_corrupt_and_nothing_runs() {
    let rig = unguarded().await;
    let rows = [
        ("an answer without a status", "response_code = NULL"),
        ("an answer without headers", "response_headers = NULL"),
        ("an answer without a body", "response_body = NULL"),
        ("an invalid status code", "response_code = -7"),
        ("invalid headers", "response_headers = '\\xff00ff'"),
        ("an unknown state", "status = 'paused', ended_at = NULL"),
        ("an expired unknown state", "status = 'paused', expires_at = '2001-01-01'"),
        ("an unknown state whose lease is over", "status = 'paused', lease_until = '2001-01-01'"),
        (
            "an unknown state in doubt",
            "status = 'paused', lease_until = '2001-01-01', repeat_until = '-infinity'",
        ),
        ("no state", "status = ''"),
        ("a lease without an end", "status = 'in_progress', lease_until = NULL"),
        (
            "a lease without an end, too late to repeat",
            "status = 'in_progress', lease_until = NULL, repeat_until = '2001-01-01'",
        ),
        ("a lease for ever", "status = 'in_progress', lease_until = 'infinity'"),
        (
            "a lease that is over, without a time to repeat until",
            "status = 'in_progress', lease_until = '2001-01-01', repeat_until = NULL",
        ),
    ];
    rig.sql("CREATE TABLE sound AS SELECT * FROM idempotency_key").await;
    for (what, change) in rows {
        rig.sql("DELETE FROM idempotency_key; INSERT INTO idempotency_key SELECT * FROM sound").await;
        rig.sql(format!("UPDATE idempotency_key SET {change}")).await;
        assert_eq!(kind(rig.store.claim(&asks(&id("k"))).await), StoreErrorKind::Corrupt, "claim: {what}");
        assert_eq!(kind(rig.store.find(&id("k")).await), StoreErrorKind::Corrupt, "find: {what}");
        assert_eq!(rig.store.sweep(9).await.ok(), Some(0), "sweep: {what}");
        rig.until("SELECT count(*) FROM idempotency_key", 1).await;
    }
}

/// A claim does not read the stored request, and a worker must not guess it.
#[tokio::test]
async fn impossible_requests_are_corrupt() {
    let rig = unguarded().await;
    let find = async |state: &str, request: &str| {
        let set = format!("{state}, (request_route, request_data) = ({request})");
        rig.sql(format!("UPDATE idempotency_key SET {set}")).await;
        rig.store.find(&id("k")).await.map(|record| record.and_then(|record| record.request))
    };
    let (at_work, ended) = (
        "status = 'in_progress', ended_at = NULL, response_code = NULL",
        "status = 'completed', ended_at = now(), response_code = 201",
    );
    assert!(find(at_work, "'charges', ''").await.is_ok_and(|request| request.is_some()));
    assert_eq!(find(at_work, "NULL, NULL").await.ok(), Some(None));
    for (what, state, request) in [
        ("no bytes", at_work, "'charges', NULL"),
        ("no route", at_work, "NULL, ''"),
        ("a route without a name", at_work, "'', ''"),
        ("too large", at_work, "'charges', convert_to(repeat('d', 1572865), 'UTF8')"),
        ("beside an answer", ended, "'charges', ''"),
    ] {
        assert_eq!(kind(find(state, request).await), StoreErrorKind::Corrupt, "{what}");
    }
}

#[tokio::test]
async fn what_no_constraint_refuses_is_corrupt_when_it_is_read() {
    let rig = unguarded().await;
    rig.sql("CREATE TABLE sound AS SELECT * FROM idempotency_key").await;
    for change in [
        "token = 0",
        "checkpoint = -1",
        "fingerprint = '\\x01'",
        "ended_at = NULL",
        "status = 'failed'",
        "status = 'failed', response_code = NULL, repeat_until = '-infinity'",
        "response_code = 99",
        "recovery_point = 'here', checkpoint = 1",
        "recovery_point = 'here', recovery_data = ''",
        "recovery_point = '', recovery_data = '', checkpoint = 1",
        "expires_at = '-infinity'",
    ] {
        rig.sql("DELETE FROM idempotency_key; INSERT INTO idempotency_key SELECT * FROM sound").await;
        rig.sql(format!("UPDATE idempotency_key SET {change}")).await;
        assert_eq!(
            rig.store.find(&id("k")).await.err().map(|it| it.kind()),
            Some(StoreErrorKind::Corrupt),
            "{change}"
        );
    }
}
