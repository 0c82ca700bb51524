//! Which commits wait for the disk, and what follows if the server loses one that did not.

use std::{assert_matches, future::pending, process::Command, sync::Arc, time::Duration};

use idem_core::{
    BoxError, Effect, Engine, Job, KeyStore as _, Operation, Policy, StoredResponse,
    admin::Admin as _,
    engine::{Answer, Completed},
    outbox::{MemoryPublisher, Message, Relay},
    store::Origin,
};
use idem_postgres::PostgresStore;
use idem_test_support::{Fault, Postgres, Proxy, contains, elapse, postgres};
use tokio::sync::oneshot;

use crate::rig::{LEASE, RETENTION, Rig, asks, claimed, id, patient, pool_to, print};

const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

/// Notes each write of a record with the setting of its commit.
const WATCH: &str = "
CREATE TABLE commits (n serial, what text);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO commits (what)
  VALUES (concat_ws(' ', NEW.status, NEW.checkpoint, NEW.recovery_point, current_setting('synchronous_commit')));
  RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER note AFTER INSERT OR UPDATE ON idempotency_key INITIALLY DEFERRED
  FOR EACH ROW EXECUTE FUNCTION note()";

async fn commits<F>(
    is_grouped: bool,
    work: impl FnOnce(PostgresStore, Operation) -> F + Send + 'static,
) -> Vec<String>
where
    F: Future<Output = Result<Completed, BoxError>> + Send + 'static,
{
    let rig = Rig::new().await;
    rig.sql(WATCH).await;
    if is_grouped {
        rig.store.always_group();
    }
    let (store, engine) = (rig.store.clone(), Engine::new(rig.store.clone()));
    let ran = engine.run(id("k"), print(1), &Policy::default(), move |op| work(store, op)).await;
    assert_matches!(ran, Ok(Answer::Executed(_)));
    sqlx::query_scalar("SELECT what FROM commits ORDER BY n").fetch_all(&rig.direct).await.unwrap()
}

async fn end(store: PostgresStore, op: Operation) -> Result<Completed, BoxError> {
    Ok(store.begin(op).await?.complete(StoredResponse::new(201, "done")?).await?)
}

#[tokio::test]
async fn only_a_keyed_result_waits_for_no_disk() {
    for is_grouped in [false, true] {
        let commits = commits(is_grouped, async |store, mut op: Operation| {
            op.effect("keyed", KEYED, async |_| Ok(())).await?;
            op.effect("once", Effect::at_most_once(), async |_| Ok(())).await?;
            op.effect("again", Effect::repeatable(), async |_| Ok(())).await?;
            op.record("value", ()).await?;
            op.effect("last", KEYED, async |_| Ok(())).await?;
            end(store, op).await
        });
        let expected = [
            "in_progress 0 on",
            "in_progress 1 keyed on",
            "in_progress 2 keyed off",
            "in_progress 3 once on",
            "in_progress 4 once on",
            "in_progress 5 again on",
            "in_progress 6 value on",
            "in_progress 7 last on",
            "in_progress 8 last off",
            "completed 8 last on",
        ];
        assert_eq!(commits.await, expected);
    }
}

#[tokio::test]
async fn a_deferred_result_and_the_answer_are_one_write() {
    let commits = commits(false, async |store, mut op: Operation| {
        op.effect("keyed", KEYED.defer_result(), async |_| Ok(())).await?;
        end(store, op).await
    });
    assert_eq!(commits.await, ["in_progress 0 on", "in_progress 1 keyed on", "completed 2 keyed on"]);
}

#[tokio::test]
async fn a_new_claim_of_a_job_waits_for_no_disk_and_its_first_call_does() {
    for is_grouped in [false, true] {
        let rig = Rig::new().await;
        drop(rig.take(&id("the first claim of a process waits")).await);
        rig.sql(WATCH).await;
        if is_grouped {
            rig.store.always_group();
        }
        let engine = Engine::new(rig.store.clone());
        let commits_of = async |name: &'static str, effect: Effect, key: &str| {
            let work = async move |mut op: Operation, (): ()| {
                Ok(op.effect("call", effect, async |_| Ok(())).await?)
            };
            Job::new(&engine, name, work).run(key, ()).await.unwrap();
            let first = sqlx::query_scalar("SELECT what FROM commits ORDER BY n LIMIT 2");
            let first: Vec<String> = first.fetch_all(&rig.direct).await.unwrap();
            rig.sql("DELETE FROM commits").await;
            first
        };
        for key in ["a", "b"] {
            assert_eq!(commits_of("keyed", KEYED, key).await, ["in_progress 0 off", "in_progress 1 call on"]);
        }
        for (name, effect) in [("once", Effect::at_most_once()), ("again", Effect::repeatable())] {
            assert_eq!(
                commits_of(name, effect, "a").await,
                ["in_progress 0 off", "in_progress 1 settled on"]
            );
            assert_eq!(commits_of(name, effect, "b").await, ["in_progress 0 on", "in_progress 1 call on"]);
        }
    }
}

#[tokio::test]
async fn a_takeover_and_a_replaced_record_wait_for_the_disk_in_spite_of_the_hint() {
    for is_grouped in [false, true] {
        let rig = Rig::new().await;
        rig.sql(WATCH).await;
        if is_grouped {
            rig.store.always_group();
        }
        let claim = async || {
            let mut request = asks(&id("k"));
            request.needs_sync = false;
            claimed(rig.store.claim(&request).await)
        };
        rig.store.renew(&claim().await, Duration::ZERO).await.unwrap();
        rig.store.release(&claim().await, Duration::ZERO).await.unwrap();
        assert_eq!(claim().await.origin(), Origin::Expired);
        let settings = sqlx::query_scalar("SELECT split_part(what, ' ', 3) FROM commits ORDER BY n");
        let settings: Vec<String> = settings.fetch_all(&rig.direct).await.unwrap();
        assert_eq!(settings, ["off", "on", "on", "on", "on"]);
    }
}

#[tokio::test]
async fn a_batch_waits_for_the_disk_if_one_of_its_claims_needs_that() {
    let rig = Rig::new().await;
    rig.sql(WATCH).await;
    rig.store.always_group();
    let (mut unsynced, synced) = (asks(&id("a")), asks(&id("b")));
    unsynced.needs_sync = false;
    let (first, second) = tokio::join!(rig.store.claim(&unsynced), rig.store.claim(&synced));
    assert!(first.is_ok() && second.is_ok());
    assert_eq!(rig.count("SELECT count(DISTINCT xmin::text) FROM idempotency_key").await, 1);
    assert_eq!(rig.count("SELECT count(*) FROM commits WHERE what = 'in_progress 0 on'").await, 2);
}

#[tokio::test]
async fn a_fallback_after_a_claim_that_could_not_be_synced_is_resumed() {
    for effect in [Effect::at_most_once(), Effect::repeatable()] {
        let rig = Rig::new().await;
        drop(rig.take(&id("the first claim of a process waits")).await);
        rig.sql(
            "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
             CREATE TRIGGER refuse BEFORE UPDATE ON idempotency_key FOR EACH ROW WHEN (NEW.checkpoint = 1)
               EXECUTE FUNCTION refuse()",
        )
        .await;
        let work = async move |mut op: Operation, (): ()| {
            let first =
                op.effect::<(), _, _>("first", effect, async |_| Err(idem_core::Fault::not_done("busy")));
            assert_eq!(first.await.unwrap_err().kind(), idem_core::error::ErrorKind::EffectNotDone);
            op.effect("fallback", KEYED, async |_| Ok(())).await?;
            if op.fence().token == 1 { Err("the first run fails".into()) } else { Ok(()) }
        };
        let policy = Policy::default().settle_within(Duration::from_secs(2));
        let job = Job::new(&Engine::new(rig.store.clone()), "pay", work).policy(policy);
        assert!(job.run("k", ()).await.unwrap_err().to_string().contains("the first run fails"));
        job.run("k", ()).await.unwrap();
    }
}

#[tokio::test]
async fn the_owner_of_a_lost_claim_gives_the_worker_no_key_that_a_retry_has_ended() {
    for retention in [Duration::ZERO, RETENTION] {
        let (rig, proxy) = (Rig::new().await, Proxy::to(postgres().addr()).await);
        let store = PostgresStore::with(pool_to(proxy.options(&rig.database), 4), patient()).await.unwrap();
        drop(claimed(store.claim(&asks(&id("the first claim of a process waits"))).await));
        let (engine, held) = (Engine::new(store.clone()), proxy.next(|sql| sql == "COMMIT", Fault::Hold));
        let prepared = engine.prepare(id("k"), print(1), &Policy::default()).resumable();
        let crash = async {
            held.struck().await;
            // The owner learns at once that its connection has ended. The retry has to come before its repeat.
            let repeat = proxy.next(contains("idempotency_key"), Fault::Hold);
            rig.sql(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
                 WHERE datname = current_database() AND state = 'idle in transaction';
                 DELETE FROM idempotency_key WHERE key = 'k'",
            )
            .await;
            rig.store.release(&rig.take(&id("k")).await, retention).await.unwrap();
            held.release().await;
            repeat.release().await;
        };
        let (ran, ()) = tokio::join!(prepared.run(move |op| end(store, op)), crash);
        assert_matches!(ran, Ok(Answer::InProgress { .. }));
        assert_eq!(rig.record(&id("k")).await.unwrap().state.name(), "failed");
    }
}

/// Charges, and kills the server. Its writer of the log is stopped first, so the result is always lost.
async fn charge_and_crash(server: &Postgres, rig: &Rig, op: &mut Operation) -> Result<String, BoxError> {
    let writer = rig.count("SELECT pid::bigint FROM pg_stat_activity WHERE backend_type = 'walwriter'").await;
    assert!(Command::new("sh").args(["-c", &format!("kill -STOP {writer}")]).status()?.success());
    let key = op.effect("charge", KEYED, async |key| Ok(key.hex())).await?;
    server.kill().await;
    server.start().await;
    let record = rig.another(2).await.find(&id("k")).await?;
    assert_eq!(record.map(|it| it.checkpoint), Some(1), "only the mark is there");
    Ok(key)
}

async fn own_server() -> (Arc<Postgres>, Arc<Rig>) {
    let server = Postgres::builder().setting("autovacuum", "off").setting("bgwriter_lru_maxpages", "0");
    let server = server.start().await;
    let rig = Rig::on(&server, 4, patient()).await;
    (Arc::new(server), Arc::new(rig))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_ends_its_operation_although_the_server_has_lost_its_result() {
    let (server, rig) = own_server().await;
    let (engine, store) = (Engine::new(rig.store.clone()), rig.store.clone());
    let (server_of_run, rig_of_run) = (Arc::clone(&server), Arc::clone(&rig));
    let work = async move |mut op: Operation| {
        charge_and_crash(&server_of_run, &rig_of_run, &mut op).await?;
        end(store, op).await
    };
    let ran = engine.run(id("k"), print(1), &Policy::default().lease(LEASE), work).await;
    assert_matches!(ran, Ok(Answer::Executed(_)));
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_lost_result_the_next_run_repeats_the_call_with_its_key() {
    let (server, rig) = own_server().await;
    let (policy, (tell, told)) = (Policy::default().lease(LEASE), oneshot::channel());
    let (server_of_run, rig_of_run) = (Arc::clone(&server), Arc::clone(&rig));
    let dies = async move |mut op: Operation| {
        tell.send(charge_and_crash(&server_of_run, &rig_of_run, &mut op).await?)?;
        drop((server_of_run, rig_of_run));
        pending::<Result<Completed, BoxError>>().await
    };
    let engine = Engine::new(rig.store.clone());
    let first = tokio::select! {
        ran = engine.run(id("k"), print(1), &policy, dies) => panic!("{ran:?}"),
        first = told => first.unwrap(),
    };
    let store = rig.another(2).await;
    elapse(store.pool(), "idempotency_key", LEASE).await;
    let work = async move |mut op: Operation| {
        let second: String =
            op.effect("charge", KEYED, async |key| Ok(format!("again {}", key.hex()))).await?;
        Ok::<_, BoxError>(op.complete(StoredResponse::new(201, second)?).await?)
    };
    let Ok(Answer::Executed(answer)) = Engine::new(store).run(id("k"), print(1), &policy, work).await else {
        panic!("it runs")
    };
    assert_eq!(answer.body(), &format!("again {first}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_syncs_no_commit_forgets_no_payment_in_a_crash() {
    for is_grouped in [false, true] {
        let server = Postgres::builder().setting("autovacuum", "off").setting("bgwriter_lru_maxpages", "0");
        let server = server.setting("synchronous_commit", "off").start().await;
        let rig = Rig::on(&server, 4, patient()).await;
        rig.sql("CHECKPOINT").await;
        // Only a commit that waits then reaches the log.
        let writer =
            rig.count("SELECT pid::bigint FROM pg_stat_activity WHERE backend_type = 'walwriter'").await;
        assert!(Command::new("sh").args(["-c", &format!("kill -STOP {writer}")]).status().unwrap().success());
        if is_grouped {
            rig.store.always_group();
        }
        let pay = async |mut op: Operation| {
            op.effect("pay", Effect::at_most_once(), async |_| Ok(())).await?;
            Ok::<_, BoxError>(op.complete(StoredResponse::new(201, "paid")?).await?)
        };
        let ran = Engine::new(rig.store.clone()).run(id("k"), print(1), &Policy::default(), pay).await;
        assert_matches!(ran, Ok(Answer::Executed(_)));
        server.kill().await;
        server.start().await;
        let again = Engine::new(rig.another(2).await).run(id("k"), print(1), &Policy::default(), pay).await;
        assert_matches!(again, Ok(Answer::Replayed(_)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_syncs_no_commit_forgets_no_order_whose_event_is_published() {
    let server = Postgres::builder().setting("autovacuum", "off").setting("bgwriter_lru_maxpages", "0");
    let server = server.setting("synchronous_commit", "off").start().await;
    let rig = Rig::on(&server, 4, patient()).await;
    rig.sql("CREATE TABLE paid_orders (id int)").await;
    rig.sql("CHECKPOINT").await;
    let writer = rig.count("SELECT pid::bigint FROM pg_stat_activity WHERE backend_type = 'walwriter'").await;
    assert!(Command::new("sh").args(["-c", &format!("kill -STOP {writer}")]).status().unwrap().success());
    let mut tx = rig.direct.begin().await.unwrap();
    sqlx::query("INSERT INTO paid_orders VALUES (1)").execute(&mut *tx).await.unwrap();
    rig.store.outbox().add(&mut tx, Message::json("order.paid", &1).unwrap()).await.unwrap();
    tx.commit().await.unwrap();
    let (publisher, _received) = MemoryPublisher::bounded(1);
    assert_eq!(Relay::new(rig.store.clone(), publisher).pass().await.unwrap().published, 1);
    server.kill().await;
    server.start().await;
    let store = rig.another(2).await;
    let orders =
        sqlx::query_scalar::<_, i64>("SELECT count(*) FROM paid_orders").fetch_one(store.pool()).await;
    assert_eq!(orders.unwrap(), 1);
}
