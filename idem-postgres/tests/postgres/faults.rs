//! The errors and the records of calls when the network or the server fails during their statement.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use idem_core::{
    BoxError, Engine, KeyId, KeyStore, Operation, Policy,
    admin::Admin,
    engine::Answer,
    error::StoreErrorKind,
    store::{Origin, State},
};
use idem_postgres::{PostgresStore, Settings};
use idem_test_support::{Fault, Planned, Proxy, postgres};
use sqlx::postgres::PgPoolOptions;
use tokio::time::timeout;

use crate::{
    acts::{Act, Scene},
    rig::{Rig, answer, asks, claimed, id, kind, patient, pool_to, print},
};

/// A store behind a proxy. `rig.store` reaches the same records without the proxy.
pub(crate) struct Wire {
    pub(crate) rig: Rig,
    pub(crate) proxy: Proxy,
    pub(crate) store: PostgresStore,
}

impl Wire {
    pub(crate) async fn new() -> Self {
        let rig = Rig::new().await;
        let proxy = Proxy::to(postgres().addr()).await;
        let pool = pool_to(proxy.options(&rig.database), 8);
        let store = PostgresStore::with(pool, patient()).await.expect("a store");
        Self { rig, proxy, store }
    }

    /// Applies the fault to the next statement with this name.
    pub(crate) fn strike(&self, name: &str, fault: Fault) -> Planned {
        let statements = self.store.statements();
        let (_, text) = statements.into_iter().find(|(it, _)| *it == name).expect("a statement's name");
        self.proxy.next(move |sql| sql == text, fault)
    }
}

/// A store with these settings sends nothing when it is created.
fn public() -> Settings {
    Settings::new().schema("public").expect("a name")
}

#[tokio::test]
async fn a_lost_request_is_unknown_and_did_nothing() {
    let wire = Wire::new().await;
    for act in Act::ALL {
        let scene = Scene::of(&wire.rig, act, &format!("{act:?}")).await;
        let before = scene.record(&wire.rig).await;
        let lost = wire.strike(act.statement(), Fault::LoseRequest);
        assert_eq!(scene.fails(&wire.store).await, StoreErrorKind::Unknown, "{act:?}");
        assert_eq!(lost.count(), 1, "{act:?}");
        assert_eq!(scene.record(&wire.rig).await, before, "{act:?}");

        scene.settle(&wire.store, Some(false)).await;
        assert_ne!(scene.record(&wire.rig).await, before, "{act:?}");
    }
}

#[tokio::test]
async fn a_lost_reply_is_unknown_and_the_same_call_settles_it() {
    let wire = Wire::new().await;
    for act in Act::ALL {
        let scene = Scene::of(&wire.rig, act, &format!("{act:?}")).await;
        let before = scene.record(&wire.rig).await;
        let lost = wire.strike(act.statement(), Fault::LoseReply);
        assert_eq!(scene.fails(&wire.store).await, StoreErrorKind::Unknown, "{act:?}");
        assert_eq!(lost.count(), 1, "{act:?}");
        let written = scene.record(&wire.rig).await.expect("a record");
        assert_ne!(Some(&written), before.as_ref(), "{act:?}");

        scene.settle(&wire.store, Some(true)).await;
        let settled = scene.record(&wire.rig).await.expect("a record");
        match act {
            // Claims and renewals renew the lease again when they are repeated.
            Act::New | Act::TakenOver | Act::Retried | Act::Expired | Act::Reissued | Act::Renew => {
                assert_eq!(settled.version, written.version + 1, "{act:?}");
                assert_eq!((settled.operation, settled.token), (written.operation, written.token), "{act:?}");
            }
            Act::Checkpoint | Act::Complete | Act::Release | Act::Resolve => {
                assert_eq!(settled, written, "{act:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_statement_that_lands_after_the_record_moved_on_changes_nothing() {
    let wire = Wire::new().await;
    for (act, ended) in Act::ALL.into_iter().flat_map(|act| [(act, false), (act, true)]) {
        let scene = Scene::of(&wire.rig, act, &format!("{act:?}-{ended}")).await;
        let late = wire.strike(act.statement(), Fault::Late);
        assert_eq!(scene.fails(&wire.store).await, StoreErrorKind::Unknown, "{act:?}");
        scene.overtake(&wire.rig, ended).await;
        let moved_on = scene.record(&wire.rig).await;
        late.release().await;
        assert_eq!(scene.record(&wire.rig).await, moved_on, "{act:?}, ended: {ended}");
    }
}

#[tokio::test]
async fn a_late_claim_and_its_re_issue_are_one() {
    let wire = Wire::new().await;
    let request = asks(&id("k"));
    let late = wire.strike("claim", Fault::Late);
    assert_eq!(kind(wire.store.claim(&request).await), StoreErrorKind::Unknown);
    let claim = claimed(wire.store.claim(&request).await);
    assert_eq!(claim.origin(), Origin::New, "the first request has not arrived");
    let before = wire.rig.record(&request.id).await;
    late.release().await;
    assert_eq!(wire.rig.record(&request.id).await, before);
}

#[tokio::test]
async fn a_silent_network_costs_one_call_timeout_and_no_connection_for_good() {
    let wire = Wire::new().await;
    let settings = public().call_timeout(Duration::from_millis(200)).expect("in range");
    let store = PostgresStore::with(pool_to(wire.proxy.options(&wire.rig.database), 2), settings)
        .await
        .expect("a store");
    for act in Act::ALL {
        let scene = Scene::of(&wire.rig, act, &format!("{act:?}")).await;
        finds(&store, &scene.id).await;
        wire.proxy.black_hole(true);
        let failed = timeout(Duration::from_secs(10), scene.fails(&store)).await.expect("the call ends");
        // On a busy machine the store first tests its connection, and then sends nothing.
        assert_matches!(failed, StoreErrorKind::Unknown | StoreErrorKind::Unavailable, "{act:?}: {failed:?}");
        wire.proxy.black_hole(false);
        finds(&store, &scene.id).await;
    }
}

/// Reads a record as soon as the server answers. On a busy machine, an answer may take longer than a short timeout.
async fn finds(store: &PostgresStore, id: &KeyId) {
    let finding = async { while store.find(id).await.is_err() {} };
    timeout(Duration::from_secs(30), finding).await.expect("the server answers within 30 s");
}

/// Lets other tasks run until `condition` is true.
pub(crate) async fn yield_until(condition: impl Fn() -> bool + Send + Sync) {
    let waiting = async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    };
    timeout(Duration::from_secs(30), waiting).await.expect("the condition becomes true within 30 s");
}

#[tokio::test]
async fn a_transaction_that_always_fails_stops_after_some_attempts() {
    // Errors at the commit, after the row was returned, and conflicts that never end.
    let at_commit = "CREATE CONSTRAINT TRIGGER refuse AFTER INSERT OR UPDATE ON idempotency_key
        DEFERRABLE INITIALLY DEFERRED";
    let at_once = "CREATE TRIGGER refuse BEFORE INSERT OR UPDATE ON idempotency_key";
    for (code, when, sent) in
        [("P0001", at_commit, 1..=40), ("40001", at_once, 2..=40), ("40P01", at_once, 2..=40)]
    {
        let wire = Wire::new().await;
        let mut scenes = Vec::new();
        for act in Act::ALL {
            scenes.push(Scene::of(&wire.rig, act, &format!("{act:?}")).await);
        }
        let refuse = format!(
            "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql
               AS $$ BEGIN RAISE EXCEPTION 'refused' USING ERRCODE = '{code}'; END $$;
             {when} FOR EACH ROW EXECUTE FUNCTION refuse()"
        );
        wire.rig.sql(refuse).await;
        for scene in scenes {
            let (before, seen) = (scene.record(&wire.rig).await, wire.proxy.statements().len());
            assert_eq!(scene.fails(&wire.store).await, StoreErrorKind::Unavailable, "{:?}", scene.act);
            assert_eq!(scene.record(&wire.rig).await, before, "{:?}", scene.act);
            let seen = wire.proxy.statements().len() - seen;
            assert!(sent.contains(&seen), "{:?}: {seen} statements", scene.act);
        }
    }
}

#[tokio::test]
async fn a_statement_that_was_cancelled_did_nothing_and_an_ended_session_is_unknown() {
    let wire = Wire::new().await;
    let ends = [("cancel", StoreErrorKind::Unavailable), ("terminate", StoreErrorKind::Unknown)];
    for (act, (end, got)) in Act::ALL.into_iter().skip(1).flat_map(|act| ends.map(|end| (act, end))) {
        let scene = Scene::of(&wire.rig, act, &format!("{act:?}-{end}")).await;
        let before = scene.record(&wire.rig).await;
        let mut holder = wire.rig.begin().await;
        let hold = "SELECT 1 FROM idempotency_key WHERE key = $1 FOR UPDATE";
        sqlx::query(hold).bind(scene.id.key().as_str()).execute(&mut *holder).await.expect("the row is held");
        let ending = async {
            wire.rig.blocked(1).await;
            let end = format!(
                "SELECT pg_{end}_backend(pid) FROM pg_stat_activity
                 WHERE datname = current_database() AND wait_event_type = 'Lock'"
            );
            wire.rig.sql(end).await;
        };
        let (failed, ()) = tokio::join!(scene.fails(&wire.store), ending);
        holder.rollback().await.expect("the row is unlocked");
        assert_eq!(failed, got, "{act:?}, {end}");
        assert_eq!(scene.record(&wire.rig).await, before, "{act:?}, {end}");
        scene.settle(&wire.store, Some(false)).await;
    }
}

#[tokio::test]
async fn without_a_server_nothing_was_done() {
    let wire = Wire::new().await;
    let scene = Scene::of(&wire.rig, Act::Complete, "a").await;
    wire.store.pool().close().await;
    assert_eq!(scene.fails(&wire.store).await, StoreErrorKind::Unavailable);

    let impatient = PgPoolOptions::new().acquire_timeout(Duration::from_millis(100));
    let pool = impatient.connect_lazy_with(wire.proxy.options(&wire.rig.database));
    let store = PostgresStore::with(pool, public()).await.expect("a store");
    wire.proxy.refuse(true);
    assert_eq!(scene.fails(&store).await, StoreErrorKind::Unavailable);
}

/// Several callers send every key until it is answered, and now and then a request or a reply is lost. The work runs once for
/// each key, and its answer is the stored one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_engine_runs_each_key_once_while_replies_are_lost() {
    const KEYS: usize = 30;
    let wire = Wire::new().await;
    for nth in 1..60 {
        let fault = if nth % 3 == 0 { Fault::LoseRequest } else { Fault::LoseReply };
        wire.proxy.nth(nth * 3, |sql| sql.contains("\"idempotency_key\""), fault);
    }
    let engine = Engine::new(wire.store.clone());
    let runs: Arc<[AtomicUsize]> = (0..KEYS).map(|_| AtomicUsize::new(0)).collect();
    let callers = (0..KEYS * 3).map(|caller| {
        let (engine, runs) = (engine.clone(), Arc::clone(&runs));
        let at_most_once = caller % 2 == 1;
        async move {
            let key = caller % KEYS;
            loop {
                let runs = Arc::clone(&runs);
                let work = move |mut op: Operation| async move {
                    if at_most_once {
                        op.at_most_once().await?;
                    }
                    runs.get(key).expect("a key").fetch_add(1, Ordering::SeqCst);
                    Ok::<_, BoxError>(op.complete(answer()).await?)
                };
                match engine.run(id(&format!("key-{key}")), print(1), &Policy::default(), work).await {
                    Ok(Answer::Executed(sent) | Answer::Replayed(sent)) => return assert_eq!(sent, answer()),
                    Ok(Answer::InProgress { .. }) | Err(_) => tokio::task::yield_now().await,
                    Ok(other) => panic!("{other:?}"),
                }
            }
        }
    });
    timeout(Duration::from_mins(1), join_all(callers)).await.expect("every caller is answered");
    for (key, runs) in runs.iter().enumerate() {
        assert_eq!(runs.load(Ordering::SeqCst), 1, "key-{key}");
        let record = wire.rig.record(&id(&format!("key-{key}"))).await;
        assert_matches!(record.map(|it| it.state), Some(State::Completed { .. }), "key-{key}");
    }
}
