//! An engine over a memory store. The test controls the store's clock and its faults.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use idem::{
    BoxError, Engine, Fingerprint, KeyId, MemoryStore, Operation, Policy, Scope, StoredResponse,
    admin::{Admin, Decided},
    conformance::Faulty,
    engine::{Answer, Completed, Ending, RunError},
    fingerprint::Fingerprints,
    memory::ManualClock,
    store::Record,
};

pub(crate) type Result<T = ()> = std::result::Result<T, BoxError>;
pub(crate) type Ran = std::result::Result<Answer, RunError<BoxError>>;

pub(crate) const LEASE: Duration = Duration::from_secs(30);

/// How the one key is run.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    pub(crate) policy: Policy,
    /// The engine marks the work before it starts.
    at_most_once: bool,
    wait: Duration,
}

impl Setup {
    pub(crate) fn with(self, policy: Policy) -> Self {
        Self { policy, ..self }
    }

    pub(crate) fn lease(self, lease: Duration) -> Self {
        let policy = self.policy.clone().lease(lease);
        self.with(policy)
    }

    pub(crate) fn settle_within(self, within: Duration) -> Self {
        let policy = self.policy.clone().settle_within(within);
        self.with(policy)
    }

    pub(crate) fn max_execution(self, span: Duration) -> Self {
        let policy = self.policy.clone().max_execution(span);
        self.with(policy)
    }

    pub(crate) fn max_response(self, bytes: usize) -> Self {
        let policy = self.policy.clone().max_response(bytes);
        self.with(policy)
    }

    pub(crate) fn wait(self, wait: Duration) -> Self {
        Self { wait, ..self }
    }
}

pub(crate) fn resumable() -> Setup {
    Setup { policy: Policy::default().lease(LEASE), at_most_once: false, wait: Duration::ZERO }
}

pub(crate) fn at_most_once() -> Setup {
    Setup { at_most_once: true, ..resumable() }
}

#[derive(Clone)]
pub(crate) struct Rig {
    pub(crate) clock: ManualClock,
    pub(crate) store: MemoryStore,
    pub(crate) faulty: Faulty,
    pub(crate) engine: Engine,
    pub(crate) runs: Arc<AtomicUsize>,
}

impl Rig {
    pub(crate) fn new() -> Self {
        let clock = ManualClock::new();
        let store = MemoryStore::with_clock(clock.clone());
        let faulty = Faulty::new(Arc::new(store.clone()));
        Self { engine: Engine::new(faulty.clone()), clock, store, faulty, runs: Arc::default() }
    }

    /// Another process with the same records, without faults.
    pub(crate) fn other(&self) -> Engine {
        Engine::new(self.store.clone())
    }

    /// Advances the store's clock and this process's monotonic clock together, in steps that let tasks run.
    pub(crate) async fn elapse(&self, by: Duration) {
        const STEP: Duration = Duration::from_millis(250);
        let mut left = by;
        while !left.is_zero() {
            let step = left.min(STEP);
            self.clock.advance(step);
            tokio::time::advance(step).await;
            for _ in 0..16 {
                tokio::task::yield_now().await;
            }
            left -= step;
        }
    }

    pub(crate) async fn record(&self) -> Record {
        self.store.find(&id()).await.expect("memory answers").expect("there is a record")
    }

    /// Lets other tasks run until this number of works has started.
    pub(crate) async fn started(&self, works: usize) {
        for _ in 0..100_000 {
            if self.runs() >= works {
                return;
            }
            tokio::task::yield_now().await;
        }
        panic!("{} of {works} works have started", self.runs());
    }

    pub(crate) fn runs(&self) -> usize {
        self.runs.load(Ordering::SeqCst)
    }

    /// Runs `work` with the one key and counts its start.
    pub(crate) async fn run<F, Fut, R>(&self, way: Setup, work: F) -> Ran
    where
        F: FnOnce(Operation) -> Fut + Send + 'static,
        Fut: Future<Output = Result<R>> + Send + 'static,
        R: Into<Ending> + Send + 'static,
    {
        self.run_on(&self.engine, way, work).await
    }

    pub(crate) async fn run_on<F, Fut, R>(&self, engine: &Engine, way: Setup, work: F) -> Ran
    where
        F: FnOnce(Operation) -> Fut + Send + 'static,
        Fut: Future<Output = Result<R>> + Send + 'static,
        R: Into<Ending> + Send + 'static,
    {
        let runs = Arc::clone(&self.runs);
        let Setup { policy, at_most_once, wait } = way;
        let work = move |mut op: Operation| async move {
            if at_most_once {
                op.at_most_once().await?;
            }
            runs.fetch_add(1, Ordering::SeqCst);
            work(op).await
        };
        engine.prepare(id(), same(), &policy).wait(wait).run(work).await
    }
}

pub(crate) fn id() -> KeyId {
    KeyId::new(Scope::new("tenant 7").expect("valid"), "key-1".parse().expect("valid"))
}

pub(crate) fn same() -> Fingerprints {
    Fingerprint::of("test").body(b"{}").finish()
}

pub(crate) fn answer(status: u16, body: &'static str) -> StoredResponse {
    StoredResponse::new(status, body).expect("a final status")
}

/// Work that ends with a 201.
pub(crate) async fn pay(op: Operation) -> Result<Completed> {
    Ok(op.complete(answer(201, "paid")).await?)
}

/// Whether the answer comes from this run and has this body.
pub(crate) fn executed(ran: &Ran, body: &str) -> bool {
    matches!(ran, Ok(Answer::Executed(answer)) if answer.body() == body)
}

pub(crate) fn replayed(ran: &Ran, body: &str) -> bool {
    matches!(ran, Ok(Answer::Replayed(answer)) if answer.body() == body)
}

pub(crate) fn engine_error(ran: &Ran) -> Option<idem::error::ErrorKind> {
    match ran {
        Err(RunError::Engine(error)) => Some(error.kind()),
        Ok(_) | Err(RunError::Work(_) | RunError::Panicked) => None,
    }
}

/// An operator's entry for the log of decisions.
pub(crate) fn decided() -> Decided {
    Decided::new("anna", "the gateway was asked").expect("valid")
}
