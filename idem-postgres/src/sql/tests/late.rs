//! The search for operations that take long, which lets `stuck` use an index.

use std::time::Duration;

use idem_core::{
    KeyId, KeyStore, Scope,
    admin::{Admin, Decision},
    store::Origin,
};
use sqlx::{AssertSqlSafe, query_scalar};

use super::{
    locks::{FENCE, holds},
    open,
    rig::{RETENTION, Rig, answer, decided, id, patient, pool_to},
};

const HOUR: Duration = Duration::from_hours(1);
const FLAGGED: &str = "SELECT count(*) FROM idempotency_key WHERE is_late";
/// Whether the search has passed this time.
const PASSED: &str =
    "SELECT count(*) FROM idempotency_key_late WHERE looked_until > now() - interval '45 minutes'";
/// Lets the search read all that was created until half an hour ago. Transactions of other tests on this
/// server do not stop it.
const MAY_LOOK: &str =
    "UPDATE idempotency_key_late SET written_by = '3', written_at = now() - interval '30 minutes'";

/// Sends the statement once, for `step` rows. Returns whether there are more, or `None` if it did nothing.
async fn flag(rig: &Rig, step: i64) -> Option<bool> {
    let (_, sql) = rig.store.statements().into_iter().find(|(name, _)| *name == "flag").unwrap();
    let flagged = query_scalar(AssertSqlSafe(sql)).bind(step).bind(60_000_000_i64);
    // This limit counts only the wait for a lock, so a slow machine does not reach it.
    let impatient = pool_to(rig.database.options().options([("lock_timeout", "5s")]), 1);
    flagged.fetch_optional(&impatient).await.expect("it waits for no lock")
}

async fn stuck(rig: &Rig) -> Vec<String> {
    let stuck = rig.store.stuck(100).await.unwrap();
    stuck.iter().map(|stuck| stuck.id.key().as_str().to_owned()).collect()
}

#[tokio::test]
pub(super) async fn an_operation_that_takes_long_is_flagged_once() {
    let rig = Rig::new().await;
    drop(rig.take(&id("long")).await);
    let ended = rig.take(&id("ended")).await;
    rig.store.complete(&ended, &answer(), 2 * RETENTION).await.unwrap();
    rig.elapse(HOUR).await;
    // New operations with the same key or the same scope.
    let elsewhere = KeyId::new(Scope::new("tenant-2").unwrap(), "long".parse().unwrap());
    let young = [rig.take(&id("young")).await, rig.take(&elsewhere).await];
    rig.sql(MAY_LOOK).await;
    assert_eq!(rig.store.sweep(100).await.ok(), Some(0));
    assert_eq!(rig.count(FLAGGED).await, 1);
    assert_eq!(rig.count(PASSED).await, 1);
    assert_eq!(stuck(&rig).await, ["long"]);
    for claim in young {
        rig.store.renew(&claim, Duration::ZERO).await.unwrap();
    }
    assert_eq!(stuck(&rig).await, ["long", "young", "long"]);

    // The flag goes with the end, and a takeover sets it.
    let taken = rig.take(&id("long")).await;
    rig.store.renew(&taken, Duration::ZERO).await.unwrap();
    let taken_young = rig.take(&id("young")).await;
    rig.store.renew(&taken_young, Duration::ZERO).await.unwrap();
    assert_eq!(rig.count(FLAGGED).await, 2);
    assert_eq!(stuck(&rig).await, ["long", "long", "young"]);
    rig.store.complete(&taken, &answer(), RETENTION).await.unwrap();
    rig.store.release(&taken_young, RETENTION).await.unwrap();
    assert_eq!(rig.count(FLAGGED).await, 0);
}

#[tokio::test]
pub(super) async fn an_old_operation_that_is_tried_again_is_found() {
    let rig = Rig::new().await;
    let first = rig.take(&id("k")).await;
    rig.store.release(&first, 2 * RETENTION).await.unwrap();
    rig.elapse(HOUR).await;
    rig.sql(MAY_LOOK).await;
    assert_eq!(flag(&rig, 10).await, Some(false));
    assert_eq!(rig.count(PASSED).await, 1);
    let retried = rig.take(&id("k")).await;
    assert_eq!(retried.origin(), Origin::Retried);
    rig.store.renew(&retried, Duration::ZERO).await.unwrap();
    assert_eq!(stuck(&rig).await, ["k"]);
}

/// For example because its server waits for a standby.
#[tokio::test]
pub(super) async fn an_operation_whose_claim_is_committed_late_is_found() {
    let rig = Rig::new().await;
    rig.elapse(3 * HOUR).await;
    rig.sql("UPDATE idempotency_key_late SET written_by = '3'").await;
    let claim = "INSERT INTO idempotency_key (scope, key, operation, attempt, token, fingerprint, status, version,
        checkpoint, claimed_at, lease_until, repeat_until, created_at, expires_at, name)
        SELECT 'tenant-1', 'k', gen_random_uuid(), gen_random_uuid(), 1, '\\x01' || decode(repeat('01', 32), 'hex'),
        'in_progress', 1, 0, at, at, 'infinity', at, now() + interval '1 hour', '' FROM (SELECT now() - interval '1 hour') AS c (at)";
    let claim = holds(&rig, claim).await;
    for _ in 0..3 {
        assert_eq!(rig.store.sweep(100).await.ok(), Some(0));
    }
    claim.commit().await.unwrap();
    assert_eq!(stuck(&rig).await, ["k"]);
    // The first sweep has noted its time.
    rig.sql("UPDATE idempotency_key_late SET written_by = '3'").await;
    assert_eq!(rig.store.sweep(100).await.ok(), Some(0));
    assert_eq!(rig.count(FLAGGED).await, 1);
    assert_eq!(stuck(&rig).await, ["k"]);
}

#[tokio::test]
pub(super) async fn a_locked_operation_is_flagged_later() {
    let rig = Rig::new().await;
    drop(rig.take(&id("k")).await);
    rig.elapse(HOUR).await;
    rig.sql(MAY_LOOK).await;
    let lock = holds(&rig, FENCE).await;
    assert_eq!(flag(&rig, 1).await, Some(false), "the next sweep goes on");
    assert_eq!(rig.count(PASSED).await, 0);
    assert_eq!(stuck(&rig).await, ["k"]);
    lock.rollback().await.unwrap();
    assert_eq!(flag(&rig, 2).await, Some(false));
    assert_eq!(rig.count(FLAGGED).await, 1);
    assert_eq!(rig.count(PASSED).await, 1);

    // Rows that need no flag hold nothing up.
    let ended = rig.take(&id("ended")).await;
    rig.store.complete(&ended, &answer(), 2 * RETENTION).await.unwrap();
    rig.elapse(HOUR).await;
    rig.sql("UPDATE idempotency_key_late SET looked_until = '-infinity'").await;
    rig.sql(MAY_LOOK).await;
    let _lock = holds(&rig, "SELECT FROM idempotency_key FOR NO KEY UPDATE").await;
    assert_eq!(flag(&rig, 3).await, Some(false));
    assert_eq!(rig.count(PASSED).await, 1);
}

#[tokio::test]
pub(super) async fn one_sweep_at_a_time_looks_for_late_operations() {
    let rig = Rig::new().await;
    drop(rig.take(&id("k")).await);
    rig.elapse(HOUR).await;
    rig.sql(MAY_LOOK).await;
    let _other = holds(&rig, "SELECT FROM idempotency_key_late FOR UPDATE").await;
    let options = rig.database.options().options([("lock_timeout", "100ms")]);
    assert_eq!(open(pool_to(options, 1), patient()).await.sweep(100).await.ok(), Some(0));
    assert_eq!((flag(&rig, 1).await, stuck(&rig).await), (None, vec!["k".to_owned()]));
}

#[tokio::test]
pub(super) async fn the_search_goes_on_in_steps() {
    let rig = Rig::new().await;
    for key in ["a", "b", "c"] {
        drop(rig.take(&id(key)).await);
    }
    rig.sql("UPDATE idempotency_key SET created_at = (SELECT max(created_at) FROM idempotency_key) WHERE key > 'a'")
        .await;
    rig.elapse(HOUR).await;
    rig.sql(MAY_LOOK).await;
    // Rows of the same time are read in the same step. Between the steps, the server may give out further
    // ids.
    for flagged in [1, 3] {
        assert_eq!(flag(&rig, 1).await, Some(true));
        assert_eq!(rig.count(FLAGGED).await, flagged);
        let same = "SELECT count(*) FROM idempotency_key_late
            WHERE written_by = '3' AND written_at < now() - interval '20 minutes'";
        assert_eq!(rig.count(same).await, 1);
        assert_eq!(stuck(&rig).await, ["a", "b", "c"]);
    }
    assert_eq!(flag(&rig, 1).await, Some(false));
    assert_eq!(rig.count(PASSED).await, 1);
}

/// The numbers of transactions of the other server may be far ahead.
#[tokio::test]
pub(super) async fn a_table_from_another_server_is_searched() {
    let rig = Rig::new().await;
    drop(rig.take(&id("k")).await);
    rig.elapse(HOUR).await;
    let far = "UPDATE idempotency_key_late SET written_by = '9000000000000000000', written_at = now()";
    rig.sql(far).await;
    assert_eq!(flag(&rig, 9).await, Some(false));
    let waits = "SELECT count(*) FROM idempotency_key_late
        WHERE written_by < '9000000000000000000' AND looked_until < now() - interval '1 hour'";
    assert_eq!(rig.count(waits).await, 1);
    assert_eq!(stuck(&rig).await, ["k"]);
}

#[tokio::test]
pub(super) async fn a_decision_takes_the_flag_away() {
    let rig = Rig::new().await;
    drop(rig.take(&id("k")).await);
    rig.elapse(HOUR).await;
    rig.sql(MAY_LOOK).await;
    assert_eq!(flag(&rig, 9).await, Some(false));
    assert_eq!(rig.count(FLAGGED).await, 1);
    let seen = rig.record(&id("k")).await.unwrap();
    rig.store.resolve(&seen, &Decision::Complete(answer()), &decided(), RETENTION).await.unwrap();
    assert_eq!(rig.count(FLAGGED).await, 0);
}

#[tokio::test]
pub(super) async fn an_order_leaves_the_doubt_in_one_write() {
    let rig = Rig::new().await;
    drop(rig.take(&id("k")).await);
    rig.sql("UPDATE idempotency_key SET repeat_until = now()").await;
    rig.elapse(HOUR).await;
    let seen = rig.record(&id("k")).await.unwrap();
    idem_core::admin::stop(&rig.store, &seen, &decided()).await.unwrap();
    let stopped = rig.record(&id("k")).await.unwrap();
    assert_eq!(
        (stopped.version, stopped.repeat_until),
        (seen.version + 1, idem_core::store::RepeatUntil::Never)
    );
}
