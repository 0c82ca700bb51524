//! The measured calls, with and without Redis.

use async_trait::async_trait;
use idem::{
    KeyStore, StoredResponse,
    store::{ClaimOutcome, ClaimRequest},
};

use crate::contest::Contestant;
use figures::keys::{RETENTION, answer, request};

/// An operation on a new key: its claim and its end.
#[derive(Debug)]
pub(crate) struct Fresh<S> {
    name: &'static str,
    store: S,
    answer: StoredResponse,
}

impl<S: KeyStore> Fresh<S> {
    pub(crate) fn new(name: &'static str, store: S) -> Self {
        Self { name, store, answer: answer() }
    }

    async fn end(&self, outcome: ClaimOutcome) {
        let ClaimOutcome::Claimed(claim) = outcome else {
            panic!("a fresh key was answered with {outcome:?}")
        };
        self.store.complete(&claim, &self.answer, RETENTION).await.expect("an end");
    }
}

#[async_trait]
impl<S: KeyStore> Contestant for Fresh<S> {
    fn name(&self) -> &'static str {
        self.name
    }

    async fn operation(&self, request: &ClaimRequest) {
        let outcome = self.store.claim(request).await.expect("a claim");
        self.end(outcome).await;
    }
}

/// The stored answer of one key.
#[derive(Debug)]
pub(crate) struct Replay<S> {
    fresh: Fresh<S>,
    request: ClaimRequest,
}

impl<S: KeyStore> Replay<S> {
    pub(crate) fn new(name: &'static str, store: S) -> Self {
        Self { fresh: Fresh::new(name, store), request: request() }
    }
}

#[async_trait]
impl<S: KeyStore> Contestant for Replay<S> {
    fn name(&self) -> &'static str {
        self.fresh.name
    }

    async fn operation(&self, _fresh: &ClaimRequest) {
        let again = self.request.again();
        match self.fresh.store.claim(&again).await.expect("a claim") {
            // During the first moments the other tasks wait for the task that has the key.
            ClaimOutcome::Completed(_) | ClaimOutcome::InProgress { .. } => {}
            first @ (ClaimOutcome::Claimed(_) | ClaimOutcome::InDoubt { .. } | ClaimOutcome::Mismatch) => {
                self.fresh.end(first).await;
            }
        }
    }
}
