//! What is charged gets booked: an operation with an effect waits, and new ones are refused before theirs.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::SeqCst},
    },
    time::Duration,
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use idem_core::{
    BoxError, Effect, Engine, KeyId, Operation, Policy, Scope,
    admin::Notes,
    engine::{Answer, RunError},
    error::ErrorKind,
};
use idem_postgres::{PostgresStore, Settings};
use idem_test_support::Fault;
use tokio::{sync::Barrier, task::JoinHandle};

use crate::{
    rig::{Rig, answer, id, pool, print},
    transactions::shop::{Ran, Shop, executed, insert, key, policy, told},
};

const KEYED: Effect = Effect::keyed(Duration::from_hours(6));
const ORDERS: &str = "SELECT count(*) FROM orders";

fn is_refused(ran: &Ran) -> bool {
    matches!(ran, Err(RunError::Engine(error)) if error.kind() == ErrorKind::Unavailable)
}

fn hasty() -> Policy {
    policy().settle_within(Duration::from_secs(6))
}

/// A shop whose orders update the row of their account, with a pool of 12 and a short call timeout.
struct Busy {
    rig: Rig,
    store: PostgresStore,
    engine: Engine,
    charges: Arc<AtomicI64>,
}

impl Busy {
    async fn new() -> Self {
        Self::with(Duration::from_secs(2)).await
    }

    async fn with(call_timeout: Duration) -> Self {
        let rig = Rig::new().await;
        rig.sql("CREATE TABLE orders (id bigserial, item text); CREATE TABLE account (name text)").await;
        rig.sql("INSERT INTO account VALUES ('locked'), ('other')").await;
        let settings = Settings::new().call_timeout(call_timeout).unwrap();
        let store = PostgresStore::with(pool(&rig.database, 12), settings).await.unwrap();
        Self { engine: Engine::new(store.clone()), rig, store, charges: Arc::default() }
    }

    fn order(&self, scope: &str, account: &'static str, together: &Arc<Barrier>) -> JoinHandle<Ran> {
        let id = KeyId::new(Scope::new(scope).unwrap(), uuid::Uuid::new_v4().to_string().parse().unwrap());
        let (store, charges, together) =
            (self.store.clone(), Arc::clone(&self.charges), Arc::clone(together));
        let work = async move |mut op: Operation| {
            op.effect("charge", KEYED, async |_| Ok(charges.fetch_add(1, SeqCst))).await?;
            together.wait().await;
            let mut tx = store.begin(op).await?;
            sqlx::query("UPDATE account SET name = name WHERE name = $1")
                .bind(account)
                .execute(&mut *tx)
                .await?;
            insert(&mut tx).await?;
            Ok::<_, BoxError>(tx.complete(answer()).await?)
        };
        let engine = self.engine.clone();
        tokio::spawn(async move { engine.run(id, print(1), &hasty(), work).await })
    }

    /// Locks an account, and charges 30 orders for it. Returns once the first caller has got an answer.
    async fn jam(&self, scope: impl Fn(usize) -> String) -> sqlx::PgTransaction<'static> {
        let mut lock = self.rig.direct.begin().await.unwrap();
        sqlx::query("SELECT FROM account WHERE name = 'locked' FOR UPDATE")
            .execute(&mut *lock)
            .await
            .unwrap();
        let together = Arc::new(Barrier::new(30));
        let mut orders: FuturesUnordered<_> =
            (0..30).map(|it| self.order(&scope(it), "locked", &together)).collect();
        let first = orders.next().await.unwrap().unwrap();
        assert_matches!(first, Ok(Answer::InProgress { .. }));
        lock
    }

    async fn books_all(&self, lock: sqlx::PgTransaction<'static>, charges: i64) {
        lock.rollback().await.unwrap();
        assert_eq!(self.engine.drain(Duration::from_mins(5)).await, 0);
        assert_eq!((self.charges.load(SeqCst), self.rig.count(ORDERS).await), (charges, charges));
    }
}

#[tokio::test]
async fn charged_orders_wait_for_a_full_pool_and_new_ones_are_not_charged() {
    let (shop, alone) = (Busy::new().await, Arc::new(Barrier::new(1)));
    let lock = shop.jam(|number| number.to_string()).await;
    assert!(is_refused(&shop.order("new", "other", &alone).await.unwrap()));
    shop.books_all(lock, 30).await;
}

#[tokio::test]
async fn one_scope_cannot_take_the_pool_and_only_its_own_new_orders_are_refused() {
    let (shop, alone) = (Busy::new().await, Arc::new(Barrier::new(1)));
    let lock = shop.jam(|_| "locked".to_owned()).await;
    let other = shop.order("other", "other", &alone).await.unwrap();
    assert!(executed(&other), "{other:?}");
    assert!(is_refused(&shop.order("locked", "locked", &alone).await.unwrap()));
    shop.books_all(lock, 31).await;
}

#[tokio::test]
async fn a_claim_whose_commit_hangs_leaves_no_doubt() {
    let rig = Rig::new().await;
    rig.sql(
        "CREATE FUNCTION disk() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0
           AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(7); RETURN NULL; END';
         CREATE CONSTRAINT TRIGGER disk AFTER INSERT ON idempotency_key INITIALLY DEFERRED
           FOR EACH ROW EXECUTE FUNCTION disk()",
    )
    .await;
    let mut disk = rig.direct.begin().await.unwrap();
    sqlx::query("SELECT pg_advisory_xact_lock(7)").execute(&mut *disk).await.unwrap();
    let refund = async |engine: &Engine| {
        let work = async |mut op: Operation| {
            op.at_most_once().await?;
            Ok::<_, BoxError>(answer())
        };
        let policy = policy().settle_within(Duration::from_secs(3));
        engine.prepare(key(), print(1), &policy).at_most_once().run(work).await
    };
    let engine = Engine::new(rig.store.clone());
    assert!(is_refused(&refund(&engine).await));
    disk.rollback().await.unwrap();
    rig.until("SELECT count(*) FROM idempotency_key", 1).await;
    assert_eq!(engine.drain(Duration::from_mins(5)).await, 0);
    rig.elapse(policy().lease_span()).await;
    let retry = refund(&Engine::new(rig.store.clone())).await;
    assert!(executed(&retry), "{retry:?}");
}

async fn write_set(shop: &Shop, sql: &'static str) -> Ran {
    shop.run(async move |store, mut op| {
        op.effect("charge", KEYED, async |_| Ok(())).await?;
        Ok(store.write_set(op).execute(sqlx::query(sql)).complete(answer()).await?)
    })
    .await
}

#[tokio::test]
async fn a_write_set_whose_commit_is_lost_runs_again() {
    let shop = Shop::new().await;
    let lost = shop.strike_commit(Fault::LoseRequest);
    let ran = write_set(&shop, "INSERT INTO orders (item) VALUES ('book')").await;
    assert!(executed(&ran), "{ran:?}");
    assert_eq!((lost.count(), shop.orders().await), (1, 1));
}

#[tokio::test]
async fn a_violated_constraint_is_a_rollback_wherever_it_is_checked_and_the_record_names_it() {
    for when in ["IMMEDIATE", "DEFERRED"] {
        let shop = Shop::new().await;
        shop.rig.sql("CREATE TABLE items (name text PRIMARY KEY)").await;
        shop.rig.sql(format!("ALTER TABLE orders ADD CONSTRAINT in_stock FOREIGN KEY (item) REFERENCES items INITIALLY {when}")).await;
        let ran = write_set(&shop, "INSERT INTO orders (item) VALUES ('book')").await;
        assert_eq!(told(&ran), Some(ErrorKind::RolledBack), "{when}: {ran:?}");
        let notes = Notes::of(&shop.rig.record(&id("order-1")).await.unwrap());
        let failure = notes.failure().expect("the last error");
        assert!(failure.contains("in_stock") && !failure.contains("nothing was done"), "{failure}");
    }
}

#[cfg(feature = "tokio-postgres")]
mod other_pool {
    use tokio::sync::Semaphore;

    use super::*;
    use crate::driver::Url;

    /// An order on this route, whose transaction needs a permit of `pool`.
    fn order(shop: &Busy, route: &str, url: &str, pool: &Arc<Semaphore>) -> JoinHandle<Ran> {
        let (store, charges, pool) = (shop.store.clone(), Arc::clone(&shop.charges), Arc::clone(pool));
        let (engine, route, url) = (shop.engine.clone(), route.to_owned(), Url(url.to_owned()));
        let work = async move |mut op: Operation| {
            op.effect("charge", KEYED, async |_| Ok(charges.fetch_add(1, SeqCst))).await?;
            let begin = async {
                drop(pool.acquire().await);
                url.with("").await
            };
            let mut tx = store.begin_with(begin, op).await?;
            tx.client().batch_execute("INSERT INTO orders (item) VALUES ('book')").await?;
            Ok::<_, BoxError>(tx.complete(answer()).await?)
        };
        let id = id(&uuid::Uuid::new_v4().to_string());
        tokio::spawn(async move { engine.prepare(id, print(1), &hasty()).route(route).run(work).await })
    }

    #[tokio::test]
    async fn a_slow_one_holds_back_only_the_route_that_books_on_it() {
        let (shop, pool) = (Busy::new().await, Arc::new(Semaphore::new(0)));
        let (store, url) = (shop.store.clone(), shop.rig.database.url());
        let never = std::future::pending::<
            Result<idem_postgres::driver::TokioPostgres<tokio_postgres::Client>, BoxError>,
        >();
        let consumer = tokio::spawn(async move { store.transaction_with(never).await.map(drop) });
        let waiting = order(&shop, "slow", &url, &pool).await.unwrap();
        assert_matches!(waiting, Ok(Answer::InProgress { .. }));
        assert!(is_refused(&order(&shop, "slow", &url, &pool).await.unwrap()));
        assert!(executed(&shop.order("other", "other", &Arc::new(Barrier::new(1))).await.unwrap()));
        assert!(consumer.await.unwrap().is_err());
        pool.add_permits(1);
        shop.books_all(shop.rig.direct.begin().await.unwrap(), 2).await;
    }

    #[tokio::test]
    async fn a_broken_one_costs_one_charge() {
        let (shop, elsewhere) = (Busy::with(Duration::from_mins(10)).await, Rig::new().await);
        let (right, wrong, pool) =
            (shop.rig.database.url(), elsewhere.database.url(), Arc::new(Semaphore::new(1)));
        assert_eq!(told(&order(&shop, "a", &wrong, &pool).await.unwrap()), Some(ErrorKind::Invalid));
        let second = order(&shop, "a", &wrong, &pool).await.unwrap();
        assert!(is_refused(&second), "{second:?}");
        assert_eq!(shop.charges.load(SeqCst), 1);
        assert!(executed(&order(&shop, "b", &right, &pool).await.unwrap()));
    }

    #[tokio::test]
    async fn its_route_opens_again_by_itself() {
        let (shop, pool) = (Busy::new().await, Arc::new(Semaphore::new(1)));
        let url = shop.rig.database.url();
        assert!(order(&shop, "a", &Rig::new().await.database.url(), &pool).await.unwrap().is_err());
        for _ in 0..1000 {
            if executed(&order(&shop, "a", &url, &pool).await.unwrap()) {
                return assert!(executed(&order(&shop, "a", &url, &pool).await.unwrap()));
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        panic!("it stayed closed");
    }
}
