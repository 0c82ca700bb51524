//! A pooler that leads its clients to another server between a commit and its confirmation, or that has no
//! server connection to spare.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use futures_util::future::join_all;
use idem_core::{
    BoxError, Effect, Engine, KeyStore as _, Operation, Policy, engine::Answer, error::StoreErrorKind,
};
use idem_postgres::{PostgresStore, Warning};
use idem_test_support::{Fault, Pooler, Postgres, Proxy, contains};
use sqlx::Executor as _;
use tokio::sync::Barrier;

use super::{
    Path, in_the_end, interrupted, name_standby,
    paths::{count, order},
    settings, shop,
    standbys::{CONFIRMATION, Standby},
};
use crate::rig::{RETENTION, Rig, answer, asks, claimed, id, kind, pool, pool_to, print};

/// The old primary and the new one, which has nothing of what a test writes.
struct Servers {
    old: Rig,
    new: Rig,
    _standby_of_new: Standby,
    old_server: Postgres,
    new_server: Postgres,
}

/// A store behind a pooler. The proxy between the two can hold a statement.
struct Service {
    store: PostgresStore,
    proxy: Proxy,
    pooler: Pooler,
}

impl Servers {
    async fn start() -> Self {
        let old_server = Postgres::builder().start().await;
        let new_server = Postgres::builder().start().await;
        let old = shop(&old_server).await;
        let new = shop(&new_server).await;
        let standby = Standby::of(&new_server, &new).await;
        Self { old, new, _standby_of_new: standby, old_server, new_server }
    }

    /// Runs the work until `statement`, and cuts the old primary's standby off. Then it cancels the wait of the
    /// commit, and switches the pooler before the confirmation.
    async fn switched_after<T: Send>(
        &self,
        statement: &'static str,
        work: impl AsyncFnOnce(PostgresStore) -> T,
    ) -> T {
        let standby = Standby::of(&self.old_server, &self.old).await;
        let service = Service::of(&self.old).await;
        let held = service.proxy.next(contains(statement), Fault::Hold);
        let switch = async {
            held.struck().await;
            drop(standby);
            let confirmation = service.proxy.next(contains(CONFIRMATION), Fault::Hold);
            let committed = async {
                held.release().await;
                confirmation.struck().await;
                service.switch_to(&self.new).await;
            };
            interrupted(&self.old, "cancel", committed).await;
            confirmation.release().await;
        };
        let (result, ()) = tokio::join!(Box::pin(work(service.store.clone())), Box::pin(switch));
        name_standby(&self.old, "").await;
        result
    }
}

impl Drop for Servers {
    /// A server that waits for its standby would not drop its databases.
    fn drop(&mut self) {
        std::thread::scope(|scope| {
            scope.spawn(|| {
                tokio::runtime::Runtime::new().unwrap().block_on(async {
                    self.old_server.kill().await;
                    self.new_server.kill().await;
                });
            });
        });
    }
}

impl Service {
    async fn of(rig: &Rig) -> Self {
        let pooler = Pooler::to(&rig.database).await;
        let proxy = Proxy::to(pooler.addr()).await;
        let pool = pool_to(proxy.reroute(pooler.options()), 16);
        Self { store: PostgresStore::with(pool, settings(60_000)).await.unwrap(), proxy, pooler }
    }

    async fn switch_to(&self, rig: &Rig) {
        self.pooler.command("PAUSE").await;
        self.pooler.lead_to(&rig.database).await;
        self.pooler.command("RESUME").await;
    }
}

#[tokio::test]
async fn the_new_primary_confirms_no_response_and_no_rows_of_the_old_one() {
    let servers = Servers::start().await;
    let mut acknowledged = Vec::new();
    for path in [Path::Keys, Path::Begin, Path::BeginIn, Path::WriteSet, Path::Outbox, Path::Inbox] {
        let name = path.prepare(&servers.old, 0).await;
        let went = servers.switched_after(path.statement(), async |store| path.go(&store, &name).await).await;
        path.is_done_once(&servers.old, &name).await;
        acknowledged.extend(went.map(|()| path));
    }
    assert_eq!(acknowledged, []);
}

#[tokio::test]
async fn no_call_begins_with_a_start_record_that_only_the_old_primary_has() {
    let servers = Servers::start().await;
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&calls);
    let work = async move |mut op: Operation| {
        let call = async |_| Ok(counted.fetch_add(1, SeqCst));
        op.effect("pay", Effect::at_most_once(), call).await?;
        Ok::<_, BoxError>(op.complete(answer()).await?)
    };
    let run = async |store| Engine::new(store).run(id("k"), print(1), &Policy::default(), work).await;
    let ran = servers.switched_after("SET checkpoint", run).await;
    assert!(servers.old.record(&id("k")).await.unwrap().point.is_some());
    assert_eq!(calls.load(SeqCst), 0, "{ran:?}");
}

#[tokio::test]
async fn a_response_that_only_the_old_primary_has_is_not_replayed() {
    let servers = Servers::start().await;
    let old = &servers.old;
    let claim = old.take(&id("k")).await;
    name_standby(old, "gone").await;
    let service = Service::of(old).await;
    interrupted(old, "terminate", old.store.complete(&claim, &answer(), RETENTION)).await.unwrap_err();

    let confirmation = service.proxy.next(contains(CONFIRMATION), Fault::Hold);
    let switch = async {
        confirmation.struck().await;
        service.switch_to(&servers.new).await;
        confirmation.release().await;
    };
    let request = asks(&id("k"));
    let (retried, ()) = tokio::join!(service.store.claim(&request), switch);
    assert_eq!(kind(retried), StoreErrorKind::Unknown);
}

#[tokio::test]
async fn a_commit_is_confirmed_although_the_new_primary_has_no_standby() {
    let servers = Servers::start().await;
    name_standby(&servers.new, "").await;
    name_standby(&servers.old, "gone").await;
    let service = Service::of(&servers.old).await;
    let store = service.store.clone();
    let consumed = tokio::spawn(async move { Path::Inbox.go(&store, "event").await });
    servers.old.until("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'", 1).await;
    service.pooler.lead_to(&servers.new.database).await;
    // This tells the store that commits wait for no standby any more.
    Path::Keys.go(&service.store, "other").await.unwrap();
    interrupted(&servers.old, "cancel", consumed).await.unwrap().unwrap_err();
}

#[tokio::test]
async fn a_restart_behind_a_pooler_costs_no_charge_its_order() {
    const CHARGES: usize = 8;
    let server = Postgres::builder().start().await;
    let mut rig = shop(&server).await;
    let _before = Standby::of(&server, &rig).await;
    let service = Service::of(&rig).await;
    let idle = Service::of(&rig).await;
    let in_the_call = Arc::new(Barrier::new(CHARGES + 1));
    let charges = join_all((0..CHARGES).map(async |number| {
        let store = service.store.clone();
        let in_the_call = Arc::clone(&in_the_call);
        let work = async move |mut op: Operation| {
            let call = async |_| {
                in_the_call.wait().await;
                in_the_call.wait().await;
                Ok(number)
            };
            op.effect("charge", Effect::at_most_once(), call).await?;
            let mut tx = store.begin(op).await?;
            order(&mut tx, "charged").await?;
            Ok::<_, BoxError>(tx.complete(answer()).await?)
        };
        let policy = Policy::default();
        Engine::new(service.store.clone()).run(id(&number.to_string()), print(1), &policy, work).await
    }));
    let restart = async {
        in_the_call.wait().await;
        server.kill().await;
        server.start().await;
        rig.direct = pool(&rig.database, 4);
        let standby = Standby::of(&server, &rig).await;
        in_the_call.wait().await;
        standby
    };
    let (answers, _after) = in_the_end(async { tokio::join!(charges, restart) }).await;
    assert!(answers.iter().all(|it| matches!(it, Ok(Answer::Executed(_)))), "{answers:?}");
    assert_eq!(count(&rig, "orders").await, i64::try_from(CHARGES).unwrap());
    // The connections of this store have not noticed the restart.
    assert!(!idle.store.check().await.unwrap().warnings.contains(&Warning::StandbyAbsent));
    for path in [Path::Begin, Path::Inbox, Path::Inbox] {
        path.go(&idle.store, "later").await.unwrap();
    }
    name_standby(&rig, "").await;
}

#[tokio::test]
async fn a_dropped_call_gives_the_poolers_last_server_connection_back() {
    let rig = Rig::new().await;
    let pooler = Pooler::to(&rig.database).await;
    pooler.command("SET default_pool_size = 1").await;
    // No timeout comes to the rescue.
    let settings = settings(600_000).lock_timeout(Duration::from_mins(5)).unwrap();
    let store = PostgresStore::with(pool_to(pooler.options(), 2), settings).await.unwrap();
    drop(claimed(store.claim(&asks(&id("first"))).await));

    let mut lock = rig.begin().await;
    lock.execute("LOCK TABLE idempotency_key").await.unwrap();
    let request = asks(&id("dropped"));
    tokio::select! {
        outcome = store.claim(&request) => panic!("the table is locked: {outcome:?}"),
        () = rig.blocked(1) => {}
    }
    lock.rollback().await.unwrap();
    let next = claimed(in_the_end(store.claim(&asks(&id("next")))).await);
    assert_eq!(next.id(), &id("next"));
}
