//! The single statements about one record, in a session with another `synchronous_commit`.

use std::time::Duration;

use idem_core::{
    KeyStore as _,
    admin::{Admin as _, Decision},
    store::Repeat,
};

use super::{
    open,
    rig::{LEASE, RETENTION, Rig, answer, asks, claimed, decided, id, patient, point, pool_to},
};

/// Notes the setting with which each write of a record commits.
const WATCH: &str = "
CREATE TABLE commits (setting text);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO commits VALUES (current_setting('synchronous_commit'));
  RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER note AFTER INSERT OR UPDATE ON idempotency_key INITIALLY DEFERRED
  FOR EACH ROW EXECUTE FUNCTION note()";

#[tokio::test]
pub(super) async fn each_write_of_a_record_waits_for_the_disk() {
    let rig = Rig::new().await;
    rig.sql(WATCH).await;
    for (session, expected) in [("off", "on"), ("remote_apply", "remote_apply")] {
        let options = rig.database.options().options([("synchronous_commit", session)]);
        let store = open(pool_to(options, 2), patient()).await;
        let key = id(session);
        let wrote = async |what: &str| {
            let noted = sqlx::query_scalar("DELETE FROM commits RETURNING setting").fetch_all(&rig.direct);
            let noted: Vec<String> = noted.await.unwrap();
            assert_eq!(noted, [expected], "{what}");
        };
        let elapse = async |by: Duration| {
            rig.elapse(by).await;
            rig.sql("DELETE FROM commits").await;
        };

        let request = asks(&key);
        drop(claimed(store.claim(&request).await));
        wrote("a claim").await;
        let claim = claimed(store.claim(&request).await);
        wrote("a claim that is sent again").await;
        store.release(&claim, RETENTION).await.unwrap();
        wrote("a release").await;
        elapse(2 * RETENTION).await;
        drop(claimed(store.claim(&asks(&key)).await));
        wrote("a claim of an expired key").await;
        elapse(LEASE).await;
        let claim = claimed(store.claim(&asks(&key)).await);
        wrote("a takeover").await;
        store.checkpoint(&claim, &point(1), Repeat::Again).await.unwrap();
        wrote("a checkpoint").await;
        store.checkpoint(&claim, &point(2), Repeat::Never).await.unwrap();
        wrote("a start record").await;
        elapse(LEASE).await;
        let seen = rig.record(&key).await.unwrap();
        store.resolve(&seen, &Decision::NotDone, &decided(), RETENTION).await.unwrap();
        wrote("a decision").await;

        let claim = claimed(store.claim(&asks(&id(&format!("{session} 2")))).await);
        wrote("another claim").await;
        store.complete(&claim, &answer(), RETENTION).await.unwrap();
        wrote("a response").await;

        let mut unsynced = asks(&id(&format!("{session} 3")));
        unsynced.needs_sync = false;
        drop(claimed(store.claim(&unsynced).await));
        let noted = sqlx::query_scalar("DELETE FROM commits RETURNING setting").fetch_all(&rig.direct);
        let noted: Vec<String> = noted.await.unwrap();
        assert_eq!(noted, ["off"], "a claim with the hint");
    }
}
