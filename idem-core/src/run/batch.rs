//! A list of effects, of which several are called at the same time.

use std::{
    collections::HashSet,
    sync::{Arc, atomic::Ordering},
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use serde::{Serialize, de::DeserializeOwned};

use super::{Run, results::replay};
use crate::{
    Effect, Error, Fault,
    error::{ErrorKind, Invalid},
    journal::{EntryState, Label, effect::EffectName, name_used},
    values::provider_key::ProviderKey,
};

/// Each checkpoint repeats the marks of all calls in flight, and a crash leaves all of them open.
const MAX_CONCURRENCY: usize = 256;

impl Run {
    pub(crate) async fn batch<T, I, F, Fut>(
        self: &Arc<Self>,
        (names, items): (Vec<EffectName<T>>, Vec<I>),
        effect: Effect,
        concurrency: usize,
        call: F,
    ) -> Result<Vec<T>, Error>
    where
        T: Serialize + DeserializeOwned + Send,
        I: Send,
        F: Fn(I, ProviderKey) -> Fut + Send + Sync,
        Fut: Future<Output = Result<T, Fault>> + Send,
    {
        if !(1..=MAX_CONCURRENCY).contains(&concurrency) {
            return Err(Invalid::new("concurrency", "1 to 256").seen(concurrency).into());
        }
        effect.check(&self.policy)?;
        let labels: Vec<Label<'_>> = names.iter().map(EffectName::label).collect::<Result<_, _>>()?;
        let _calling = self.calling().await?;
        let mut results: Vec<Option<T>> = self.begin_batch(&labels, effect).await?;
        let mut waiting = labels.into_iter().zip(items).zip(&mut results);
        let (mut calls, mut failure, call) = (FuturesUnordered::new(), None::<Error>, &call);
        loop {
            while failure.is_none()
                && calls.len() < concurrency
                && let Some(((label, item), result)) = waiting.find(|(_, result)| result.is_none())
            {
                if self.is_closed() || self.is_stopping.load(Ordering::Relaxed) {
                    let message = "the engine stopped this run; retry with the same key";
                    failure = Some(Error::new(ErrorKind::Unknown, message));
                    break;
                }
                calls.push(async move {
                    let called = self.effect(None, label, effect, move |key| call(item, key)).await;
                    called.map(|value| *result = Some(value)).map_err(|error| error.in_effect(label.name))
                });
            }
            // Calls in flight go on after a failure, since a dropped call would be in doubt.
            let Some(called) = calls.next().await else { break };
            // "Not done" must not hide that another effect may have been done.
            if failure.as_ref().is_none_or(|first| first.kind() == ErrorKind::EffectNotDone) {
                failure = called.err().or(failure);
            }
        }
        drop(calls);
        failure.map_or_else(|| Ok(results.into_iter().flatten().collect()), Err)
    }

    /// Checks the whole list before its first call, and returns the results of earlier runs.
    async fn begin_batch<T: DeserializeOwned + Send>(
        &self,
        labels: &[Label<'_>],
        effect: Effect,
    ) -> Result<Vec<Option<T>>, Error> {
        let mut progress = self.lock_running().await?;
        let (mut results, mut new, mut names) = (Vec::new(), Vec::new(), HashSet::new());
        for &label in labels {
            let failed = |error: Error| error.in_effect(label.name);
            if !names.insert(label.name) {
                return Err(name_used(label.name));
            }
            let state = if progress.journal.entry(label.name).is_some() {
                self.begin_entry(&mut progress, label).await.map_err(failed)?
            } else {
                new.push(label);
                EntryState::Nothing
            };
            results.push(match state {
                EntryState::Result(json) => {
                    replay(&mut progress, label.name, &json).map(Some).map_err(failed)
                }
                EntryState::Open(_) | EntryState::Nothing => Ok(None),
            });
        }
        // Only now, so that one run reopens all wrong findings.
        let results = results.into_iter().collect::<Result<_, _>>()?;
        if !new.is_empty() {
            progress.journal.admit(&new, self.limits())?;
        }
        progress.journal.is_extended = true;
        if self.doubts(effect) && !new.is_empty() {
            // Together, since each doubt costs a decision and a retry.
            progress.check_blocked()?;
            new.truncate(MAX_CONCURRENCY);
            for &label in &new {
                progress.journal.begin(label, self.limits())?;
            }
            return Err(self.put_in_doubt(&mut progress, &new).await);
        }
        Ok(results)
    }
}
