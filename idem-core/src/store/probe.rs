//! Hooks into a run, for the events that the crash tests of `idem-conformance` cannot see through a
//! `KeyStore`. Not a stable interface.

use std::{cell::Cell, fmt::Debug, time::Duration};

use async_trait::async_trait;
use futures_util::future::BoxFuture;

use crate::error::StoreError;

/// Watches the run of the claim that carries it.
///
/// The hooks are called in this order: `starting` once; then the others any number of times, while `killed` is
/// awaited beside them; and `left` last, when the run ends.
#[async_trait]
pub trait Probe: Debug + Send + Sync {
    /// Delays the start of the handler's work until this call returns.
    async fn starting(&self);

    /// Delays the next poll of the work, which is polled once after each return of this call.
    async fn before_poll(&self) {}

    /// Returns when the test kills the run, whose work is then dropped. The future lives as long as the work.
    async fn killed(&self);

    /// Reports that the closure of an effect begins, with the age from which the worker may give up its call.
    fn call_begins(&self, _effect: &str, _gives_up_after: Option<Duration>) {}

    /// Reports that this closure has ended, and whether it was that of a keyed or at-most-once effect and has
    /// returned a value. A closure that is dropped has no such report.
    fn call_ends(&self, _effect: &str, _is_final_value: bool) {}

    /// Reports a mistake of the work that has to fail the test, even if the work hides its error.
    fn mistake(&self, _what: String) {}

    /// Wraps the commit of the step named `step`, or of the response if there is no name.
    async fn commit(
        &self,
        step: Option<String>,
        commit: BoxFuture<'static, Result<(), StoreError>>,
    ) -> Result<(), StoreError>;

    /// Reports that the run has left the engine, with the text of its failure if it had one.
    fn left(&self, failure: Option<String>);
}

tokio::task_local! {
    static LAST_REPORT: Cell<Option<String>>;
}

/// Also returns the last error that an adapter has logged in this task, and has hidden in a response.
pub async fn with_last_report<T>(work: impl Future<Output = T>) -> (T, Option<String>) {
    LAST_REPORT.scope(Cell::default(), async { (work.await, LAST_REPORT.with(Cell::take)) }).await
}

pub(crate) fn note_report(cause: String) {
    // Outside a trial, nobody asks.
    let _ = LAST_REPORT.try_with(|last| last.set(Some(cause)));
}
