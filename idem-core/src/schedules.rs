//! Tests of the engine under thousands of schedules: callers, runs, renewals, duplicates that wait, and a drain.

mod draining;
mod dropping;
mod leases;
mod waiting;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use idem_schedules::{
    planted, spawn,
    task::{JoinHandle, yield_now},
    time::Instant,
};

use crate::{
    Engine, Error, Fingerprint, KeyId, KeyStore, Operation, Policy, Scope, StoredResponse,
    engine::{Answer, Completed, Ending, RunError},
    error::{ErrorKind, StoreError, StoreErrorKind},
    store::{
        Claim, ClaimOutcome, ClaimRequest, Command, OperationId, Record, RecoveryPoint, Repeat, State,
        Transition, state,
    },
};

/// The lease is renewed after a third, which has to be a whole number of seconds.
const LEASE: Duration = Duration::from_secs(9);
/// Longer than the time that passes in any scenario.
const LONG: Duration = Duration::from_hours(1);

type Ran = Result<Answer, RunError<Error>>;

/// A remote store. Each statement needs some time in both directions, and arrives even if its caller is gone.
#[derive(Clone, Debug)]
struct Rig {
    records: Arc<Mutex<HashMap<KeyId, Record>>>,
    /// The names of all statements that were sent, and "work" for each start of the work.
    log: Arc<Mutex<Vec<&'static str>>>,
    start: Instant,
    renews: bool,
    /// The further turns that the first renewal takes on its way to the store.
    detour: usize,
    policy: Policy,
}

impl Rig {
    fn new() -> Self {
        // The time limit is long, so that no statement times out in these tests.
        let policy = Policy::default().lease(LEASE).settle_within(LONG);
        Self {
            records: Arc::default(),
            log: Arc::default(),
            start: Instant::now(),
            renews: true,
            detour: 0,
            policy,
        }
    }

    /// The same store over a connection that loses every renewal.
    fn without_renewals(&self) -> Self {
        Self { renews: false, ..self.clone() }
    }

    /// A new engine, as in another process.
    fn engine(&self) -> Engine {
        Engine::new(self.clone())
    }

    /// Starts a caller in a task of its own, which waits for the time `wait` for the answer of another caller.
    fn call<F, Fut, R>(&self, engine: &Engine, key: &str, wait: Duration, work: F) -> JoinHandle<Ran>
    where
        F: FnOnce(Operation) -> Fut + Send + 'static,
        Fut: Future<Output = Result<R, Error>> + Send + 'static,
        R: Into<Ending> + Send + 'static,
    {
        let (rig, engine, id) = (self.clone(), engine.clone(), id(key));
        let work = move |op| {
            rig.log.lock().unwrap().push("work");
            work(op)
        };
        let (same, policy) = (Fingerprint::of("test").body(b"{}").finish(), self.policy.clone());
        spawn(async move { engine.prepare(id, same, &policy).wait(wait).run(work).await })
    }

    fn log(&self) -> Vec<&'static str> {
        self.log.lock().unwrap().clone()
    }

    fn count(&self, name: &str) -> usize {
        self.log().iter().filter(|sent| **sent == name).count()
    }

    /// The state in the store. Some statements may not have arrived yet.
    fn state(&self, key: &str) -> Option<State> {
        self.records.lock().unwrap().get(&id(key)).map(|record| record.state.clone())
    }

    async fn send<A: Send + 'static>(
        &self,
        name: &'static str,
        id: &KeyId,
        decide: impl FnOnce(Option<&Record>, SystemTime) -> Transition<A> + Send + 'static,
    ) -> Result<A, StoreError> {
        self.log.lock().unwrap().push(name);
        let (rig, id) = (self.clone(), id.clone());
        let detour =
            if self.detour > 0 && name == "renew" && self.count(name) == 1 { self.detour } else { 0 };
        let landing = spawn(async move {
            for _ in 0..=detour {
                yield_now().await;
            }
            let answer = rig.step(id, decide);
            yield_now().await;
            answer
        });
        landing.await.expect("no statement is stopped")
    }

    fn step<A>(
        &self,
        id: KeyId,
        decide: impl FnOnce(Option<&Record>, SystemTime) -> Transition<A>,
    ) -> Result<A, StoreError> {
        let mut records = self.records.lock().unwrap();
        let seen = records.get(&id).cloned();
        if planted("torn step") {
            drop(records);
            records = self.records.lock().unwrap();
        }
        let transition = decide(seen.as_ref(), SystemTime::UNIX_EPOCH + self.start.elapsed());
        if let Some(write) = transition.write {
            records.insert(id, write);
        }
        transition.answer
    }
}

#[async_trait]
impl KeyStore for Rig {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        let sent = ClaimRequest { attempt: request.attempt, ..request.again() };
        let decide = move |record: Option<&_>, now| state::claim(record, &sent, now, OperationId::random());
        self.send("claim", &request.id, decide).await
    }

    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>, StoreError> {
        let now = SystemTime::UNIX_EPOCH + self.start.elapsed();
        state::look(self.records.lock().unwrap().get(&request.id), request, now)
    }

    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<(), StoreError> {
        if !self.renews {
            return Err(StoreError::new(StoreErrorKind::Unavailable, "renew"));
        }
        let sent = copy(claim);
        let decide = move |record: Option<&_>, now| state::write(record, &Command::Renew(&sent, lease), now);
        self.send("renew", claim.id(), decide).await
    }

    async fn checkpoint(
        &self,
        claim: &Claim,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), StoreError> {
        let (sent, point) = (copy(claim), point.clone());
        let decide = move |record: Option<&_>, now| {
            state::write(record, &Command::Checkpoint(&sent, &point, repeat), now)
        };
        self.send("checkpoint", claim.id(), decide).await
    }

    async fn complete(
        &self,
        claim: &Claim,
        response: &StoredResponse,
        retention: Duration,
    ) -> Result<(), StoreError> {
        let (sent, response) = (copy(claim), response.clone());
        let decide = move |record: Option<&_>, now| {
            state::write(record, &Command::Complete(&sent, &response, retention), now)
        };
        self.send("complete", claim.id(), decide).await
    }

    async fn release(&self, claim: &Claim, retention: Duration) -> Result<(), StoreError> {
        let sent = copy(claim);
        let decide =
            move |record: Option<&_>, now| state::write(record, &Command::Release(&sent, retention), now);
        self.send("release", claim.id(), decide).await
    }

    async fn ended(&self, _claim: &Claim) {}
}

/// A copy of the claim, for a statement that outlives its caller.
fn copy(claim: &Claim) -> Claim {
    Claim::new(claim.id().clone(), claim.fence(), claim.fingerprint(), claim.origin())
        .resumed_at(claim.checkpoint(), claim.point().cloned())
}

fn id(key: &str) -> KeyId {
    KeyId::new(Scope::new("tenant 7").expect("valid"), key.parse().expect("valid"))
}

/// For a caller that does not wait for the answer of another one.
const AT_ONCE: Duration = Duration::ZERO;

fn answer(status: u16, body: &'static str) -> StoredResponse {
    StoredResponse::new(status, body).expect("a final status")
}

/// Work that ends with a 201.
async fn pay(op: Operation) -> Result<Completed, Error> {
    op.complete(answer(201, "paid")).await
}

fn executed(ran: &Ran) -> bool {
    matches!(ran, Ok(Answer::Executed(sent)) if *sent == answer(201, "paid"))
}

fn replayed(ran: &Ran) -> bool {
    matches!(ran, Ok(Answer::Replayed(sent)) if *sent == answer(201, "paid"))
}

/// Whether the engine refused or stopped the run.
fn refused(ran: &Ran) -> bool {
    matches!(ran, Err(RunError::Engine(error) | RunError::Work(error)) if [ErrorKind::Unavailable, ErrorKind::Unknown].contains(&error.kind()))
}
