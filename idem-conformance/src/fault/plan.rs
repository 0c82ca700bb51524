//! The planned faults, and the handles by which a test controls them.

use std::{
    collections::{HashMap, VecDeque},
    fmt,
    sync::Mutex,
};

use futures_util::future::BoxFuture;
use idem_core::{
    error::{StoreError, StoreErrorKind},
    store::ClaimOutcome,
};
use tokio::sync::oneshot;

use super::{Call, Landing};
use crate::panics::lock;

/// The remaining faults, and the calls so far.
#[derive(Debug, Default)]
pub(super) struct Plan(Mutex<Calls>);

#[derive(Debug, Default)]
struct Calls {
    faults: HashMap<Call, VecDeque<Fault>>,
    seen: HashMap<Call, usize>,
}

/// The fault of one call.
pub(super) enum Fault {
    Pass,
    LoseRequest,
    LoseReply,
    Fail(StoreErrorKind),
    Delay(oneshot::Sender<BoxFuture<'static, Landing>>),
    HoldRequest(Gate),
    HoldReply(Gate),
}

impl fmt::Debug for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pass => f.write_str("Pass"),
            Self::LoseRequest => f.write_str("LoseRequest"),
            Self::LoseReply => f.write_str("LoseReply"),
            Self::Fail(kind) => write!(f, "Fail({kind:?})"),
            Self::Delay(_) => f.write_str("Delay"),
            Self::HoldRequest(_) => f.write_str("HoldRequest"),
            Self::HoldReply(_) => f.write_str("HoldReply"),
        }
    }
}

impl Plan {
    pub(super) fn add(&self, call: Call, fault: Fault) {
        lock(&self.0).faults.entry(call).or_default().push_back(fault);
    }

    /// Counts the call and takes its fault from the plan.
    pub(super) fn next(&self, call: Call) -> Fault {
        let mut calls = lock(&self.0);
        *calls.seen.entry(call).or_default() += 1;
        calls.faults.get_mut(&call).and_then(VecDeque::pop_front).unwrap_or(Fault::Pass)
    }

    pub(super) fn seen(&self, call: Call) -> usize {
        lock(&self.0).seen.get(&call).copied().unwrap_or_default()
    }

    pub(super) fn pending(&self) -> usize {
        lock(&self.0).faults.values().map(VecDeque::len).sum()
    }
}

/// A delayed call. The call is done when the test calls `land`, and never if this handle is dropped.
#[must_use = "a delayed call is never done if its handle is dropped"]
pub struct DelayedCall(oneshot::Receiver<BoxFuture<'static, Landing>>);

pub(super) fn delay() -> (Fault, DelayedCall) {
    let (sender, receiver) = oneshot::channel();
    (Fault::Delay(sender), DelayedCall(receiver))
}

impl DelayedCall {
    /// Does the call now, with its original arguments, and returns the store's reply: the outcome if it was a
    /// claim, else `None`. Waits if the call was not made yet.
    ///
    /// # Errors
    /// The error of the store. `Invalid` if the call was never made and cannot be made any more.
    ///
    /// # Cancel safety
    /// If this future is dropped before it returns, the call may have been done.
    pub async fn land(self) -> Result<Option<ClaimOutcome>, StoreError> {
        match self.0.await {
            Ok(call) => call.await,
            Err(_) => {
                Err(StoreError::new(StoreErrorKind::Invalid, "land").because("the call was never made"))
            }
        }
    }
}

impl fmt::Debug for DelayedCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DelayedCall")
    }
}

/// A call that waits at a gate. Dropping this handle opens the gate, so a failing test does not hang.
#[derive(Debug)]
#[must_use = "the gate opens when this is dropped"]
pub struct Held {
    arrived: oneshot::Receiver<()>,
    open: oneshot::Sender<()>,
}

impl Held {
    /// Waits until the call is at the gate: before the store's method for [`Faulty::hold`](super::Faulty::hold), after it for
    /// [`Faulty::hold_reply`](super::Faulty::hold_reply).
    pub async fn arrived(&mut self) {
        // The call stays marked as arrived, also after the gate is open.
        if !self.arrived.is_terminated() {
            let _gone = (&mut self.arrived).await;
        }
    }

    /// Opens the gate.
    pub fn release(self) {
        // The caller may have dropped its call meanwhile.
        let _gone = self.open.send(());
    }
}

/// The caller's side of a [`Held`].
pub(super) struct Gate {
    arrived: oneshot::Sender<()>,
    open: oneshot::Receiver<()>,
}

pub(super) fn gate() -> (Gate, Held) {
    let (arrived, seen) = oneshot::channel();
    let (opener, open) = oneshot::channel();
    (Gate { arrived, open }, Held { arrived: seen, open: opener })
}

impl Gate {
    pub(super) async fn pass(self) {
        // The other end may be gone. Then the gate counts as open.
        let _ignored = self.arrived.send(());
        let _opened = self.open.await;
    }
}
