//! At the end of a `REINDEX CONCURRENTLY`, the new index has the plain name, while a running `ON CONFLICT`
//! still covers only the old one. A trigger stands for a duplicate at that moment.

use std::{assert_matches, time::Duration};

use idem_core::{
    KeyStatus, KeyStore as _,
    admin::{Admin as _, copy::Row},
    error::StoreErrorKind,
};

use crate::rig::{Rig, answer, asks, id, kind};

const HOUR: Duration = Duration::from_hours(1);
const WRITES: &str = "SELECT last_value FROM writes";

/// Makes the next writes of keys fail with a unique violation, and counts all writes.
async fn collide(rig: &Rig, failures: u32) {
    rig.sql(format!(
        "CREATE SEQUENCE writes;
         CREATE FUNCTION collide() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
           IF nextval('writes') <= {failures} THEN
             RAISE unique_violation USING CONSTRAINT = 'idempotency_key_pkey';
           END IF;
           RETURN NEW;
         END $$;
         CREATE TRIGGER collide BEFORE INSERT OR UPDATE ON idempotency_key FOR EACH ROW EXECUTE FUNCTION collide()"
    ))
    .await;
}

#[tokio::test]
async fn a_claim_is_sent_again_after_a_unique_violation() {
    let rig = Rig::new().await;
    collide(&rig, 3).await;
    let _claim = rig.take(&id("k")).await;
    assert_eq!(rig.count(WRITES).await, 4);
}

#[tokio::test]
async fn a_cancellation_is_sent_again_after_a_unique_violation() {
    let rig = Rig::new().await;
    collide(&rig, 3).await;
    assert_eq!(rig.store.cancel_key(&id("k"), HOUR).await.unwrap(), KeyStatus::Cancelled);
    assert_eq!(rig.count(WRITES).await, 4);
}

#[tokio::test]
async fn an_import_is_sent_again_after_a_unique_violation() {
    let rig = Rig::new().await;
    let _claim = rig.take(&id("k")).await;
    let record = rig.record(&id("k")).await.unwrap();
    rig.sql("DELETE FROM idempotency_key").await;
    collide(&rig, 3).await;
    rig.store.import_rows(&[Row::Record(Box::new(record.clone()))]).await.unwrap();
    assert_eq!(rig.record(&id("k")).await, Some(record));
}

#[tokio::test]
async fn a_lasting_unique_violation_is_invalid_after_a_bounded_number_of_tries() {
    let rig = Rig::new().await;
    collide(&rig, 1000).await;
    assert_eq!(kind(rig.store.cancel_key(&id("k"), HOUR).await), StoreErrorKind::Invalid);
    assert_eq!(rig.count(WRITES).await, 16);
    assert_eq!(kind(rig.store.claim(&asks(&id("k"))).await), StoreErrorKind::Invalid);
    // A batch may have come before the single statement.
    assert_matches!(rig.count(WRITES).await, 32 | 33);
}

#[tokio::test]
async fn a_statement_without_on_conflict_is_not_sent_again() {
    let rig = Rig::new().await;
    let claim = rig.take(&id("k")).await;
    collide(&rig, 3).await;
    assert_eq!(kind(rig.store.complete(&claim, &answer(), HOUR).await), StoreErrorKind::Invalid);
}
