//! The cases that every journal has to pass. Use them to test a journal of your own.
//!
//! ```no_run
//! use std::sync::Arc;
//! use async_trait::async_trait;
//! use idem_client::{SqliteJournal, Journal, conformance::Harness};
//!
//! struct InAFile(std::path::PathBuf);
//!
//! #[async_trait]
//! impl Harness for InAFile {
//!     async fn start() -> Self {
//!         Self(std::env::temp_dir().join("a unique name"))
//!     }
//!     async fn open(&self) -> Arc<dyn Journal> {
//!         Arc::new(SqliteJournal::open(&self.0).await.unwrap())
//!     }
//! }
//!
//! idem_client::journal_suite!(InAFile);
//! ```

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::BoxFuture;

use crate::Journal;

mod cases;

/// The functions that the cases need from your journal.
#[async_trait]
pub trait Harness: Send + Sync + 'static {
    /// Prepares an empty place for a journal, which no other test uses.
    async fn start() -> Self
    where
        Self: Sized;

    /// Opens the journal in that place, as a new process does. A case drops the old journal before it opens another.
    async fn open(&self) -> Arc<dyn Journal>;
}

type Run = for<'a> fn(&'a dyn Harness) -> BoxFuture<'a, ()>;

/// The names of the cases.
pub fn names() -> impl Iterator<Item = &'static str> {
    cases::ALL.iter().map(|(name, _)| *name)
}

/// Runs one case in a runtime of its own. [`journal_suite!`](crate::journal_suite) puts this into each test.
///
/// # Panics
/// If the journal breaks the rule, or there is no case with this name.
#[expect(clippy::expect_used, reason = "a test that gets no runtime fails")]
pub fn run<H: Harness>(name: &str) {
    let (_, case) = cases::ALL.iter().find(|(it, _)| *it == name).expect("a case of that name");
    // The cases race calls, so they need more than one worker.
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.expect("a runtime").block_on(async { case(&H::start().await).await });
}
