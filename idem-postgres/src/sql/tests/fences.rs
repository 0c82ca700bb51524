//! The first statement of a transaction that records a step or ends an operation.

use idem_core::{
    KeyId, KeyStore as _, Scope,
    store::{Claim, Fence},
};
use sqlx::{AssertSqlSafe, PgPool, Postgres, Row as _, SqlSafeStr, Transaction, postgres::PgRow};

use super::rig::{LEASE, RETENTION, Rig, answer, asks, claimed, id};
use crate::{PostgresStore, keys::write::fenced};

const READ_COMMITTED: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";
/// A transaction in which the application has set a limit.
const IMPATIENT: &str =
    "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '7s'";
const SERIALIZABLE: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE";

/// Begins a transaction at this isolation level and sends the fence.
async fn begin(
    store: &PostgresStore,
    level: impl SqlSafeStr + Send + 'static,
    claim: &Claim,
) -> (Transaction<'static, Postgres>, Result<PgRow, sqlx::Error>) {
    let pool: &PgPool = store.pool();
    let mut transaction = pool.begin_with(level).await.unwrap();
    let (_, sql) = store.statements().into_iter().find(|(name, _)| *name == "fence").unwrap();
    let row = fenced(sqlx::query(AssertSqlSafe(sql)), claim, "100ms").fetch_one(&mut *transaction).await;
    (transaction, row)
}

async fn holds(rig: &Rig, claim: &Claim) -> bool {
    let (transaction, row) = begin(&rig.store, READ_COMMITTED, claim).await;
    transaction.rollback().await.unwrap();
    row.is_ok_and(|row| row.get("held"))
}

fn like(claim: &Claim, id: KeyId, fence: Fence) -> Claim {
    Claim::new(id, fence, claim.fingerprint(), claim.origin())
}

#[tokio::test]
pub(super) async fn a_fence_locks_only_its_own_record() {
    let rig = Rig::new().await;
    let claim = rig.take(&id("k")).await;
    drop(rig.take(&id("another")).await);
    assert!(holds(&rig, &claim).await);
    let elsewhere = KeyId::new(Scope::new("tenant-2").unwrap(), claim.id().key().clone());
    for other in [id("another"), elsewhere] {
        assert!(!holds(&rig, &like(&claim, other, claim.fence())).await);
    }
}

#[tokio::test]
pub(super) async fn a_fence_of_a_replaced_owner_locks_nothing() {
    let rig = Rig::new().await;
    let first = rig.take(&id("k")).await;
    rig.elapse(LEASE).await;
    let second = rig.take(&id("k")).await;
    assert!(!holds(&rig, &first).await && holds(&rig, &second).await);
    rig.store.complete(&second, &answer(), RETENTION).await.unwrap();
    assert!(!holds(&rig, &second).await, "it has ended");
    rig.elapse(LEASE + RETENTION).await;
    let anew = rig.take(&id("k")).await;
    let stale = like(&anew, id("k"), Fence { token: anew.fence().token, ..first.fence() });
    assert!(!holds(&rig, &stale).await && holds(&rig, &anew).await);
}

#[tokio::test]
pub(super) async fn a_fence_keeps_others_from_taking_over() {
    let rig = Rig::new().await;
    let claim = rig.take(&id("k")).await;
    let (transaction, row) = begin(&rig.store, READ_COMMITTED, &claim).await;
    assert!(row.unwrap().get::<bool, _>("held"));
    // A takeover takes the same lock.
    let lock = sqlx::query("SELECT FROM idempotency_key FOR NO KEY UPDATE NOWAIT");
    assert!(lock.execute(&rig.direct).await.is_err());
    transaction.rollback().await.unwrap();
}

#[tokio::test]
pub(super) async fn a_fence_above_read_committed_neither_waits_nor_locks() {
    let rig = Rig::new().await;
    let claim = rig.take(&id("k")).await;
    let mut holder = rig.direct.begin().await.unwrap();
    sqlx::query("SELECT FROM idempotency_key FOR UPDATE").execute(&mut *holder).await.unwrap();
    let (transaction, row) = begin(&rig.store, SERIALIZABLE, &claim).await;
    let row = row.expect("the fence refuses without a wait");
    assert!(!row.get::<bool, _>("read_committed") && !row.get::<bool, _>("held"));
    drop((transaction, holder));
}

#[tokio::test]
pub(super) async fn a_fence_bounds_an_idle_owner_by_its_lease() {
    let rig = Rig::new().await;
    let claim = rig.take(&id("k")).await;
    let idle_for = async |begun: &'static str, claim: &Claim| {
        let (transaction, row) = begin(&rig.store, begun, claim).await;
        let limit: Option<String> = row.expect("an answer").get("idle_timeout");
        drop(transaction);
        limit.map(|it| {
            let digits = it.find(char::is_alphabetic).unwrap();
            let unit = match &it[digits..] {
                "ms" => 1,
                "s" => 1_000,
                "min" => 60_000,
                unit => panic!("{unit}"),
            };
            it[..digits].parse::<u128>().unwrap() * unit
        })
    };
    let millis = async |claim: &Claim| idle_for(READ_COMMITTED, claim).await;
    let left = millis(&claim).await.expect("a limit");
    assert!((LEASE.as_millis() - 30_000..=LEASE.as_millis()).contains(&left), "{left} ms");
    assert_eq!(idle_for(IMPATIENT, &claim).await, Some(7000), "a shorter limit stays");
    rig.elapse(LEASE).await;
    assert_eq!(millis(&claim).await, Some(1000), "zero would mean no limit");
    let lost = claimed(rig.store.claim(&asks(&id("k"))).await);
    assert_eq!(millis(&claim).await, None);
    drop(lost);
}

#[tokio::test]
pub(super) async fn a_fence_makes_the_server_wait_for_its_disk_at_the_commit() {
    let rig = Rig::new().await;
    let claim = rig.take(&id("k")).await;
    for (before, after) in [("off", "on"), ("remote_apply", "remote_apply")] {
        let level = format!("{READ_COMMITTED}; SET LOCAL synchronous_commit = {before}");
        let (mut transaction, _) = begin(&rig.store, AssertSqlSafe(level), &claim).await;
        let shown =
            sqlx::query_scalar::<_, String>("SHOW synchronous_commit").fetch_one(&mut *transaction).await;
        assert_eq!(shown.unwrap(), after);
    }
}
