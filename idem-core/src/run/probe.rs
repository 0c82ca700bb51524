//! Calls the probe of a crash test.

use std::{future::pending, sync::Arc};

use futures_util::future::{BoxFuture, Either};

use super::Run;
use crate::{Error, error::StoreError, store::Claim};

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

pub(crate) fn left(run: &Run, own: Option<&Error>) {
    if let Some(probe) = &run.claim.probe {
        probe.left(run.failure().map(|failure| failure.text()).or(own.map(Error::to_string)));
    }
}
