//! Two accounts use one key at once, and nothing in the process gives one of them the other's result.

use std::{assert_matches, sync::Arc, time::Duration};

use futures_util::future::join_all;
use idem::{
    BoxError, Effect, Engine, Fault, KeyId, KeyStore as _, Operation, Policy, Scope, SqliteStore,
    StoredResponse,
    engine::EffectName,
    store::{Claim, ClaimOutcome, ClaimRequest},
    testing::SqliteHarness,
    worker::{Finding, OpenEffect, Worker},
};
use idem_console::Desk;
use tokio::sync::Barrier;

use crate::rig::{Ran, Rig, answer, executed, pay, replayed, same};

const ACCOUNTS: [&str; 2] = ["anna", "bo"];
const HOUR: Duration = Duration::from_hours(1);

fn id_of(account: &str) -> KeyId {
    KeyId::new(Scope::new(account).expect("valid"), "order-1001".parse().expect("valid"))
}

async fn ask(store: &SqliteStore, account: &str) -> ClaimOutcome {
    let request = ClaimRequest::new(id_of(account), same(), HOUR, HOUR).expect("valid");
    store.claim(&request).await.expect("SQLite answers")
}

async fn take(store: &SqliteStore, account: &str) -> Claim {
    let ClaimOutcome::Claimed(claim) = ask(store, account).await else {
        panic!("the key of {account} is not free");
    };
    claim
}

async fn commits(store: &SqliteStore) -> i64 {
    let commits = sqlx::query_scalar("SELECT commits FROM idempotency_key_meta");
    commits.fetch_one(store.pool()).await.expect("SQLite answers")
}

/// Makes two calls that both lose their replies, and responds with their results once those are known.
async fn pay_twice(rig: &Rig, account: &str) -> Ran {
    let work = async |mut op: Operation| {
        let list = ["pay rent", "pay fee"].map(|name| (EffectName::<String>::new(name), ()));
        let call = async |(), _| {
            // Both calls have to begin before one of them fails.
            tokio::time::sleep(Duration::from_secs(1)).await;
            Err(Fault::unknown("timed out"))
        };
        let results = op.effects(list, Effect::at_most_once(), 2, call).await?;
        Ok::<_, BoxError>(StoredResponse::new(201, results.join(", "))?)
    };
    rig.engine.run(id_of(account), same(), &Policy::default(), work).await
}

#[tokio::test(start_paused = true)]
async fn a_worker_remembers_the_findings_of_each_account() {
    let rig = Rig::new();
    for account in ACCOUNTS {
        assert!(pay_twice(&rig, account).await.is_err());
    }
    rig.clock.advance(Worker::GRACE);
    let find = async |open: OpenEffect| {
        Ok(Finding::Happened(format!("{} for {}", open.name, open.case.id.scope().as_str())))
    };
    let worker = Worker::new(&rig.store).reconcile(EffectName::new("pay *"), find);
    assert_eq!(worker.pass().await.expect("memory answers").settled, 2);
    for account in ACCOUNTS {
        let ran = pay_twice(&rig, account).await;
        assert!(executed(&ran, &format!("pay rent for {account}, pay fee for {account}")), "{ran:?}");
    }
}

/// On a runtime with one thread, both calls are in the queue before the store serves it.
#[tokio::test]
async fn calls_that_share_a_commit_of_sqlite_keep_their_accounts() {
    let harness = SqliteHarness::new().await.expect("a file");
    let store = harness.sqlite();
    let before = commits(&store).await;
    let claims = join_all(ACCOUNTS.map(|account| take(&store, account))).await;
    let complete = async |(claim, account)| {
        store.complete(claim, &answer(201, account), HOUR).await.expect("its own");
    };
    join_all(claims.iter().zip(ACCOUNTS).map(complete)).await;
    assert_eq!(commits(&store).await - before, 2, "one for the claims, and one for the responses");

    let replays = join_all(ACCOUNTS.map(|account| ask(&store, account))).await;
    for (replay, account) in replays.iter().zip(ACCOUNTS) {
        assert_matches!(replay, ClaimOutcome::Completed(it) if it.body() == account);
    }
}

#[tokio::test]
async fn write_sets_that_share_a_commit_of_sqlite_keep_their_accounts() {
    let harness = SqliteHarness::new().await.expect("a file");
    let store = harness.sqlite();
    let engine = Engine::new(store.clone());
    let together = Arc::new(Barrier::new(ACCOUNTS.len()));
    // With this lease, no renewal adds a commit.
    let policy = Policy::default().lease(Duration::from_mins(10));
    let before = commits(&store).await;
    let book = async |account: &'static str| {
        let store = store.clone();
        let together = Arc::clone(&together);
        let work = async move |op: Operation| {
            let writes = store.write_set(op);
            together.wait().await;
            Ok::<_, BoxError>(writes.complete(answer(201, account)).await?)
        };
        let ran = engine.run(id_of(account), same(), &policy, work).await;
        assert!(executed(&ran, account), "{ran:?}");
    };
    join_all(ACCOUNTS.map(book)).await;
    assert_eq!(commits(&store).await - before, 2, "one for the claims, and one for the write sets");
    for account in ACCOUNTS {
        let ran = engine.run(id_of(account), same(), &policy, pay).await;
        assert!(replayed(&ran, account), "{ran:?}");
    }
}

#[tokio::test]
async fn the_console_remembers_where_the_operation_of_each_account_is() {
    let harness = SqliteHarness::new().await.expect("a file");
    let store = harness.sqlite();
    let claims = join_all(ACCOUNTS.map(|account| take(&store, account))).await;
    let desk = Desk::new(store);
    assert_eq!(desk.find("order-1001").await.expect("SQLite answers").len(), 2);
    for claim in claims {
        let cases = desk.find(&claim.fence().operation.to_string()).await.expect("SQLite answers");
        let found: Vec<_> = cases.iter().map(|case| &case.record.id).collect();
        assert_eq!(found, [claim.id()]);
    }
}
