//! What the crash tests of `idem-conformance` cannot see through a `KeyStore`. Not a stable interface.

use std::{fmt::Debug, future::pending, sync::Arc};

use async_trait::async_trait;
use futures_util::future::{BoxFuture, Either};

use crate::{
    engine::{Answer, RunError},
    error::StoreError,
    run::Run,
    store::Claim,
};

/// Watches the run of the claim that carries it.
#[async_trait]
pub trait Probe: Debug + Send + Sync {
    /// The work starts when this returns.
    async fn starting(&self);

    /// The work is dropped when this returns. The future lives as long as the work.
    async fn killed(&self);

    /// Wraps the commit of a step, or of the answer.
    async fn commit(
        &self,
        step: Option<String>,
        commit: BoxFuture<'static, Result<(), StoreError>>,
    ) -> Result<(), StoreError>;

    /// The run is over, with this failure.
    fn left(&self, failure: Option<String>);
}

pub(crate) async fn starting(claim: &Claim) {
    if let Some(probe) = &claim.probe {
        probe.starting().await;
    }
}

pub(crate) async fn killed(claim: &Claim) {
    match &claim.probe {
        Some(probe) => probe.killed().await,
        None => pending().await,
    }
}

pub(crate) fn commit<C>(
    claim: &Claim,
    step: Option<&str>,
    commit: C,
) -> Either<C, BoxFuture<'static, C::Output>>
where
    C: Future<Output = Result<(), StoreError>> + Send + 'static,
{
    let Some(probe) = &claim.probe else { return Either::Left(commit) };
    let (probe, step, commit) = (Arc::clone(probe), step.map(str::to_owned), Box::pin(commit));
    Either::Right(Box::pin(async move { probe.commit(step, commit).await }))
}

pub(crate) fn left<E>(run: &Run, answer: &Result<Answer, RunError<E>>) {
    if let Some(probe) = &run.claim.probe {
        let own = if let Err(RunError::Engine(error)) = answer { Some(error.to_string()) } else { None };
        probe.left(run.failure().map(|failure| failure.text()).or(own));
    }
}
