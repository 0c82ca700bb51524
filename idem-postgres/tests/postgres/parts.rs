//! Long journals, which are stored in parts.

use std::{assert_matches, ops::Range, time::Duration};

use idem_core::{
    BoxError, Effect, Engine, Fault, KeyStore as _, Operation, Policy,
    admin::{Admin as _, Doubt, Notes, Recorded, Search as _, Wanted},
    engine::{Answer, Ending},
    error::StoreErrorKind,
    store::{RecoveryPoint, Repeat},
};
use idem_postgres::PostgresStore;

use crate::rig::{RETENTION, Rig, answer, asks, decided, id, kind, print};

const PARTS: &str = "SELECT count(*) FROM idempotency_key_part";

/// Effects and steps in turn. Their results say which run made them.
async fn pay(
    op: &mut Operation,
    store: &PostgresStore,
    payees: Range<usize>,
    bytes: usize,
) -> Result<(), BoxError> {
    for payee in payees {
        let (name, result) =
            (format!("pay {payee}"), (op.fence().token, format!("po_{payee}"), "x".repeat(bytes)));
        if payee % 2 == 0 {
            op.effect(name, Effect::at_most_once(), async |_| Ok(result)).await?;
        } else {
            store.step(op, name, async |_| Ok(result)).await?;
        }
    }
    Ok(())
}

async fn run<F>(
    rig: &Rig,
    work: impl FnOnce(Operation, PostgresStore) -> F + Send + 'static,
) -> Result<Answer, String>
where
    F: Future<Output = Result<Ending, BoxError>> + Send + 'static,
{
    let (store, policy) = (rig.store.clone(), Policy::default().max_result(2 << 20));
    let ran = Engine::new(store.clone()).run(id("k"), print(1), &policy, |op| work(op, store)).await;
    ran.map_err(|error| format!("{error:?}"))
}

async fn pay_and_leave(rig: &Rig, payees: usize, bytes: usize) -> Result<(), String> {
    run(rig, async move |mut op, store| {
        pay(&mut op, &store, 0..payees, bytes).await.map(|()| Ending::Unfinished)
    })
    .await
    .map(drop)
}

/// The number of recorded results that this run made.
async fn made_by(rig: &Rig, token: u64) -> usize {
    let recorded = Recorded::of(&rig.record(&id("k")).await.unwrap()).unwrap();
    recorded
        .iter()
        .filter(|it| it.result.as_ref().is_some_and(|it| it.starts_with(&format!("[{token},"))))
        .count()
}

#[tokio::test]
async fn a_long_journal_is_resumed_found_and_swept() {
    for is_behind_a_pooler in [false, true] {
        let rig = Rig::new().await;
        if is_behind_a_pooler {
            rig.store.without_names();
        }
        pay_and_leave(&rig, 60, 500).await.unwrap();
        pay_and_leave(&rig, 100, 500).await.unwrap();
        assert_eq!((made_by(&rig, 1).await, made_by(&rig, 2).await), (60, 40));
        assert!(rig.count("SELECT length(recovery_data)::bigint FROM idempotency_key").await < 2000);
        assert!(rig.count(PARTS).await > 10, "parts are appended");
        assert!(
            rig.count("SELECT sum(length(data)) FROM idempotency_key_part").await < 60_000,
            "and replaced by a takeover"
        );
        let record = rig.record(&id("k")).await.unwrap();
        for wanted in [
            Wanted::Content("po_3"),
            Wanted::Content("po_99"),
            Wanted::With { effect: "pay 70", like: &record },
        ] {
            assert_eq!(rig.store.search(&wanted).await.unwrap(), std::slice::from_ref(&record));
        }
        assert_eq!(rig.store.search(&Wanted::Content("po_100")).await.unwrap(), []);

        rig.sql("UPDATE idempotency_key_part SET expires_at = now() - interval '1 day'").await;
        assert_eq!(rig.store.sweep(99).await.unwrap(), 0, "the operation has not ended");
        rig.store.complete(&rig.take(&id("k")).await, &answer(), RETENTION).await.unwrap();
        rig.elapse(Policy::RETENTION * 2).await;
        drop(rig.take(&id("k")).await);
        assert_eq!(rig.store.sweep(3).await.unwrap(), 3, "another operation has the key");
        rig.store.sweep(99).await.unwrap();
        assert_eq!(rig.count(PARTS).await, 0);
    }
}

#[tokio::test]
async fn an_owner_writes_again_what_a_failover_has_lost() {
    // The next write is a mark, or the commit of a step.
    for lost_at in [50, 51] {
        let rig = Rig::new().await;
        let ran = run(&rig, async move |mut op, store| {
            pay(&mut op, &store, 0..40, 500).await?;
            sqlx::query("CREATE TABLE standby AS TABLE idempotency_key").execute(store.pool()).await?;
            pay(&mut op, &store, 40..lost_at, 500).await?;
            let failover = "WITH p AS (DELETE FROM idempotency_key_part p USING standby s WHERE p.checkpoint > s.checkpoint)
                UPDATE idempotency_key SET checkpoint = s.checkpoint, recovery_data = s.recovery_data FROM standby s";
            sqlx::query(failover).execute(store.pool()).await?;
            pay(&mut op, &store, lost_at..60, 500).await.map(|()| Ending::Unfinished)
        });
        assert_matches!(ran.await.unwrap(), Answer::Unfinished);
        assert_eq!(made_by(&rig, 1).await, 60);
    }
}

#[tokio::test]
async fn results_that_are_large_only_together_are_not_sent_with_each_checkpoint() {
    let rig = Rig::new().await;
    rig.sql(
        "CREATE TABLE sent (bytes bigint);
         CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
           AS 'BEGIN INSERT INTO sent VALUES (length(NEW.recovery_data)); RETURN NULL; END';
         CREATE TRIGGER note AFTER UPDATE OF recovery_data ON idempotency_key FOR EACH ROW EXECUTE FUNCTION note()",
    )
    .await;
    pay_and_leave(&rig, 30, 15_000).await.unwrap();
    assert_eq!(made_by(&rig, 1).await, 30);
    let sent = rig.count("SELECT sum(bytes)::bigint FROM sent").await;
    assert!(sent < 3 * 30 * 15_000, "{sent}");
}

#[tokio::test]
async fn a_journal_above_one_mebibyte_can_be_settled() {
    let rig = Rig::new().await;
    let work = async |mut op: Operation, store| {
        pay(&mut op, &store, 0..2, 1_100_000).await?;
        let _: u8 = op.effect("last", Effect::at_most_once(), async |_| Err(Fault::unknown("lost"))).await?;
        Ok(answer().into())
    };
    run(&rig, work).await.unwrap_err();
    let seen = rig.record(&id("k")).await.unwrap();
    let decision = Doubt::of(&seen).unwrap().happened("last", &1).unwrap().resume().unwrap();
    for _ in 0..2 {
        rig.store.resolve(&seen, &decision, &decided(), RETENTION).await.expect("also when it is sent again");
    }
    assert_matches!(run(&rig, work).await, Ok(Answer::Executed(_)));
    assert_eq!(made_by(&rig, 1).await, 2);
}

#[tokio::test]
async fn parts_are_written_only_under_the_fence_and_a_missing_one_is_noticed() {
    let rig = Rig::new().await;
    // Data that looks like a header goes into a part too.
    let long = |number, fill: &str| {
        RecoveryPoint::new(number, "x", format!("\0idem parts 1\0{}", fill.repeat(20))).unwrap()
    };
    let old = rig.take(&id("k")).await;
    rig.store.renew(&old, Duration::ZERO).await.unwrap();
    let new = rig.take(&id("k")).await;
    for _ in 0..2 {
        rig.store.checkpoint(&new, &long(2, "a"), Repeat::Always).await.unwrap();
    }
    assert_eq!(
        kind(rig.store.checkpoint(&old, &long(3, "b"), Repeat::Always).await),
        StoreErrorKind::ClaimLost
    );
    for used in [1, 2] {
        assert_eq!(
            kind(rig.store.checkpoint(&new, &long(used, "c"), Repeat::Always).await),
            StoreErrorKind::Invalid
        );
    }
    assert_eq!(rig.record(&id("k")).await.unwrap().point, Some(long(2, "a")));
    rig.store.renew(&new, Duration::ZERO).await.unwrap();
    rig.sql("DELETE FROM idempotency_key_part").await;
    assert_eq!(kind(rig.store.claim(&asks(&id("k"))).await), StoreErrorKind::Corrupt);
}

#[tokio::test]
async fn before_the_migration_a_journal_is_written_whole_up_to_its_limit() {
    let rig = Rig::new().await;
    rig.sql("DROP TABLE idempotency_key_part; DELETE FROM idempotency_key_migration WHERE version >= 2")
        .await;
    assert!(pay_and_leave(&rig, 12, 100_000).await.unwrap_err().contains("at most 917504 bytes"));
    assert!(Notes::of(&rig.record(&id("k")).await.unwrap()).failure().is_some());
    assert_eq!(rig.store.search(&Wanted::Content("po_3")).await.unwrap().len(), 1);
    rig.store.migrate().await.unwrap();
    rig.store.sweep(9).await.unwrap();
    pay_and_leave(&rig, 12, 100_000).await.unwrap();
    assert_eq!((made_by(&rig, 1).await, made_by(&rig, 2).await), (9, 3));
}
