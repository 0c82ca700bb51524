//! A club whose members pay when they join, and again after a year.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};

use axum::{Extension, Router, extract::State};
use http::Request;
use idem::{
    Delayed, KeyId,
    admin::Admin as _,
    prelude::*,
    service::Service,
    testing::{Harness as _, SqliteHarness},
};
use serde::{Deserialize, Serialize};
use tower::ServiceExt as _;

pub(crate) const KEYED: Effect = Effect::keyed(Duration::from_hours(6));
pub(crate) const CHARGE: EffectName<()> = EffectName::new("charge");
/// Its input is the member.
pub(crate) const RENEWAL: JobName<String, (), Delayed> = JobName::new("renewal").longest_delay(days(400));

pub(crate) const fn days(days: u64) -> Duration {
    Duration::from_hours(24 * days)
}

pub(crate) fn in_days(count: u64) -> SystemTime {
    SystemTime::now() + days(count)
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Account(pub(crate) String);

#[derive(Clone)]
pub(crate) struct Club {
    pub(crate) harness: Arc<SqliteHarness>,
    pub(crate) store: SqliteStore,
    pub(crate) engine: Engine,
    /// The number of calls for each provider key.
    pub(crate) calls: Arc<Mutex<BTreeMap<String, usize>>>,
    pub(crate) loses_reply: Arc<AtomicBool>,
}

impl Club {
    pub(crate) async fn open() -> Self {
        crate::log::collect();
        let harness = Arc::new(SqliteHarness::start().await);
        let store = harness.sqlite();
        sqlx::query("CREATE TABLE payments (what text)").execute(store.pool()).await.unwrap();
        let engine = Engine::new(store.clone());
        Self { harness, store, engine, calls: Arc::default(), loses_reply: Arc::default() }
    }

    pub(crate) fn service(&self) -> Service<Self> {
        let mut service = Service::new(&self.engine, &self.store, self.clone());
        service.job(RENEWAL, renew);
        service.worker(|worker| worker.every(Duration::from_secs(1)));
        service
    }

    pub(crate) fn idem(&self) -> Idempotency {
        Idempotency::for_account::<Account>(self.engine.clone())
    }

    /// Adds the state, and what authentication would add.
    pub(crate) fn signed_in(&self, router: Router<Self>) -> Router {
        router.layer(Extension(Account("ann".to_owned()))).with_state(self.clone())
    }

    pub(crate) fn lose_next_reply(&self) {
        self.loses_reply.store(true, Ordering::SeqCst);
    }

    /// Returns the number of calls for each charge.
    pub(crate) fn calls(&self) -> Vec<usize> {
        self.calls.lock().unwrap().values().copied().collect()
    }

    pub(crate) async fn charge(&self, op: &mut Operation, effect: Effect) -> Result<(), idem::Error> {
        let call = async |key: ProviderKey| {
            *self.calls.lock().unwrap().entry(key.hex()).or_default() += 1;
            if self.loses_reply.swap(false, Ordering::SeqCst) { Err(Fault::unknown("lost")) } else { Ok(()) }
        };
        op.effect(CHARGE, effect, call).await
    }

    /// The charge of a handler that has no `Operation`, and so no provider key.
    pub(crate) fn charge_without_key(&self) {
        *self.calls.lock().unwrap().entry(String::new()).or_default() += 1;
    }

    pub(crate) async fn charge_and_book(&self, mut op: Operation, what: String) -> Result<Reply, Problem> {
        self.charge(&mut op, KEYED).await?;
        let mut tx = self.store.begin(op).await?;
        sqlx::query("INSERT INTO payments VALUES ($1)").bind(what).execute(&mut *tx).await?;
        Ok(tx.complete(StoredResponse::new(201, "")?).await?.into())
    }

    pub(crate) async fn booked(&self) -> Vec<String> {
        sqlx::query_scalar("SELECT what FROM payments ORDER BY 1").fetch_all(self.store.pool()).await.unwrap()
    }

    /// Lets the lease and the grace pass, and returns the rows once a running worker has booked one.
    pub(crate) async fn booked_by_worker(&self) -> Vec<String> {
        self.harness.elapse(Duration::from_mins(10)).await;
        until(async || !self.booked().await.is_empty()).await;
        self.booked().await
    }

    /// Lets the lease and the grace pass, and counts the operations that an operator sees as in doubt.
    pub(crate) async fn in_doubt(&self) -> usize {
        self.harness.elapse(Duration::from_mins(10)).await;
        let listed = self.store.stuck(9).await.unwrap();
        listed.iter().filter(|stuck| stuck.in_doubt).count()
    }

    pub(crate) async fn emit(&self, message: Message) {
        let mut tx = self.store.pool().begin().await.unwrap();
        self.store.outbox().add(&mut tx, message).await.unwrap();
        self.store.commit(tx).await.unwrap();
    }

    /// Returns whether the key of [`request`] has a record in this scope.
    pub(crate) async fn has_claim(&self, scope: &str) -> bool {
        let id = KeyId::new(Scope::new(scope).unwrap(), "k1".parse().unwrap());
        self.store.find(&id).await.unwrap().is_some()
    }
}

pub(crate) async fn join(
    op: Operation,
    club: State<Club>,
    who: Extension<Account>,
) -> Result<Reply, Problem> {
    club.charge_and_book(op, who.0.0).await
}

pub(crate) async fn renew(mut op: Operation, club: Club, member: String) -> Result<(), BoxError> {
    club.charge(&mut op, KEYED).await?;
    let mut tx = club.store.begin(op).await?;
    sqlx::query("INSERT INTO payments VALUES ($1)").bind(member).execute(&mut *tx).await?;
    Ok(tx.finish(()).await?)
}

pub(crate) fn request(line: &str) -> Request<String> {
    let (method, path) = line.split_once(' ').unwrap();
    Request::builder().method(method).uri(path).header("idempotency-key", "k1").body(String::new()).unwrap()
}

pub(crate) async fn status(app: &Router, line: &str) -> u16 {
    app.clone().oneshot(request(line)).await.unwrap().status().as_u16()
}

/// Waits until the condition holds. The limit only ends a test that hangs.
pub(crate) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(3), waiting).await.unwrap();
}
