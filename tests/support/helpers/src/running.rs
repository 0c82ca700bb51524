//! An operation that the test itself ends, so that it decides which write sets wait together.

#![expect(
    clippy::disallowed_methods,
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    reason = "it fails like the test, and owns its task"
)]

use std::time::Duration;

use idem_core::{
    BoxError, Engine, Error, Fingerprint, KeyId, KeyStore, Operation, Policy, Scope,
    engine::{Answer, Completed, RunError},
    error::ErrorKind,
};
use tokio::{sync::oneshot, task::JoinHandle};

/// A run whose work waits for the test.
#[derive(Debug)]
pub struct Running {
    result: oneshot::Sender<Result<Completed, Error>>,
    run: JoinHandle<Result<Answer, RunError<BoxError>>>,
}

impl Running {
    /// Claims the key, and hands its operation to the test.
    pub async fn start(store: impl KeyStore, key: &str) -> (Self, Operation) {
        let (hand_over, operation) = oneshot::channel();
        let (result, ended) = oneshot::channel::<Result<Completed, Error>>();
        let work = async move |op: Operation| {
            drop(hand_over.send(op));
            Ok(ended.await??)
        };
        let id = KeyId::new(Scope::new(1).unwrap(), key.parse().unwrap());
        let engine = Engine::new(store);
        // With this lease, no renewal adds a commit.
        let policy = Policy::default().lease(Duration::from_mins(5));
        let run = async move { engine.run(id, Fingerprint::of("test").finish(), &policy, work).await };
        (Self { result, run: tokio::spawn(run) }, operation.await.unwrap())
    }

    /// Lets the work return this result, and checks that the engine agrees with it.
    pub async fn end(self, result: Result<Completed, Error>) -> Result<(), ErrorKind> {
        let outcome = result.as_ref().map(|_| ()).map_err(Error::kind);
        drop(self.result.send(result));
        let answer = self.run.await.unwrap();
        assert_eq!(matches!(answer, Ok(Answer::Executed(_))), outcome.is_ok(), "{answer:?}");
        outcome
    }
}
