//! Runs a trial of a store, which may panic or hang.

use std::{panic::AssertUnwindSafe, sync::Arc};

use futures_util::FutureExt as _;
use tokio::runtime::{Builder, Runtime};

use crate::{
    bench::PATIENCE,
    panics::message,
    trail::{TRAIL, Trail},
};

const SLOW_OR_STUCK: &str = "the store is only slow, or a call waits for a lock that is never freed.";

/// Runs a case, a walk or a history. The error is the message of its panic, or says that it is stuck.
pub(crate) async fn guarded<T>(trail: &Arc<Trail>, trial: impl Future<Output = T>) -> Result<T, String> {
    let trial = TRAIL.scope(Arc::clone(trail), trial);
    let Ok(ended) = tokio::time::timeout(PATIENCE, AssertUnwindSafe(trial).catch_unwind()).await else {
        trail.suspect(Some(SLOW_OR_STUCK));
        return Err(format!("not answered within {PATIENCE:?}"));
    };
    ended.map_err(|panic| message(&*panic).unwrap_or("a panic without a message").to_owned())
}

#[expect(clippy::expect_used, reason = "a test that gets no runtime fails")]
pub(crate) fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime")
}
