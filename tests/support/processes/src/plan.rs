//! The faults that a test plans.

use std::{
    assert_matches, fmt,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::{runtime::Handle, sync::watch, time::timeout};

/// The limit for every wait of a plan. It is not a measurement.
const STRUCK_WITHIN: Duration = Duration::from_secs(30);

/// The fault of one statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The server never gets the statement. Both connections are closed before a byte of it is forwarded.
    LoseRequest,
    /// The server runs the statement, including a COMMIT. Both connections are closed instead of the answer.
    LoseReply,
    /// The server runs the statement, including a COMMIT. The client waits for an answer that never comes, until it leaves or is
    /// cut off. Use it before you kill the client: the client cannot notice a closed connection and continue before the signal
    /// arrives.
    KeepReply,
    /// The statement and its client wait until [`Planned::release`], and then continue normally. If the client leaves meanwhile,
    /// the statement still runs.
    Hold,
    /// The client is cut off at once. The server gets and runs the statement at [`Planned::release`].
    Late,
}

/// Matches a statement whose SQL contains `text`.
pub fn contains(text: impl Into<String>) -> impl Fn(&str) -> bool + Send + Sync + 'static {
    let text = text.into();
    move |sql| sql.contains(&text)
}

/// A planned fault. It reports when it has struck, and releases the statements that it holds. Dropping it does not change the
/// plan.
#[derive(Clone, Debug)]
pub struct Planned {
    pub(crate) progress: watch::Sender<Progress>,
    runtime: Handle,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    struck: usize,
    /// Statements that are held, or released and not yet answered.
    open: usize,
    pub(crate) released: bool,
}

impl Planned {
    /// The number of statements that the fault has struck.
    pub fn count(&self) -> usize {
        self.progress.borrow().struck
    }

    /// Waits until the fault has struck: the statement is lost, its answer is lost, or it is held.
    ///
    /// # Panics
    ///
    /// Panics after 30 seconds without a matching statement.
    pub async fn struck(&self) {
        self.until("no statement matched", |progress| progress.struck > 0).await;
    }

    /// Sends the statement that [`Fault::Hold`] or [`Fault::Late`] holds to the server. Returns when the server has answered it
    /// completely.
    ///
    /// # Panics
    ///
    /// Panics if no statement was held within 30 seconds, or if the server has not answered 30 seconds later.
    pub async fn release(&self) {
        self.struck().await;
        self.progress.send_modify(|progress| progress.released = true);
        self.until("the server did not answer", |progress| progress.open == 0).await;
    }

    /// Waits on the proxy's runtime, because the test may have stopped the clock of its own.
    async fn until(&self, otherwise: &'static str, done: fn(&Progress) -> bool) {
        let mut progress = self.progress.subscribe();
        let waiting = async move { timeout(STRUCK_WITHIN, progress.wait_for(done)).await.is_ok() };
        let came_true = self.runtime.spawn(waiting).await;
        assert_matches!(came_true, Ok(true), "{otherwise} within {STRUCK_WITHIN:?}");
    }

    pub(crate) fn strike(&self) {
        self.progress.send_modify(|progress| progress.struck += 1);
    }

    /// Counts one held statement, until the guard is dropped.
    pub(crate) fn hold(&self) -> Held {
        self.progress.send_modify(|progress| {
            progress.struck += 1;
            progress.open += 1;
        });
        Held { strike: self.clone() }
    }
}

/// A statement that is held, or released and not yet answered.
#[derive(Debug)]
pub(crate) struct Held {
    strike: Planned,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.strike.progress.send_modify(|progress| progress.open -= 1);
    }
}

/// The remaining faults, and the statements so far.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    entries: Mutex<Vec<Entry>>,
    seen: Mutex<Vec<String>>,
}

struct Entry {
    matches: Box<dyn Fn(&str) -> bool + Send + Sync>,
    /// The number of matching statements that still pass.
    skip: usize,
    /// Whether the fault ends after its first strike.
    once: bool,
    fault: Fault,
    strike: Planned,
}

impl Plan {
    pub(crate) fn add(
        &self,
        matches: impl Fn(&str) -> bool + Send + Sync + 'static,
        (skip, once): (usize, bool),
        fault: Fault,
        runtime: &Handle,
    ) -> Planned {
        let progress = watch::Sender::new(Progress::default());
        let strike = Planned { progress, runtime: runtime.clone() };
        let entry = Entry { matches: Box::new(matches), skip, once, fault, strike: strike.clone() };
        self.entries.lock().unwrap_or_else(PoisonError::into_inner).push(entry);
        strike
    }

    pub(crate) fn seen(&self) -> Vec<String> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records the statements of one request and returns their fault. The oldest matching entry decides.
    pub(crate) fn judge(&self, statements: &[String]) -> Option<(Fault, Planned)> {
        if statements.is_empty() {
            return None;
        }
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(statements);
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        let mut due = None;
        for (index, entry) in entries.iter_mut().enumerate() {
            for _ in statements.iter().filter(|sql| (entry.matches)(sql)) {
                if entry.skip > 0 {
                    entry.skip -= 1;
                } else if due.is_none() {
                    due = Some((index, entry.once, entry.fault, entry.strike.clone()));
                }
            }
        }
        let (index, once, fault, strike) = due?;
        if once {
            entries.remove(index);
        }
        Some((fault, strike))
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entry").field("fault", &self.fault).field("skip", &self.skip).finish_non_exhaustive()
    }
}

/// Shared by all connections of one proxy.
pub(crate) type SharedPlan = Arc<Plan>;
