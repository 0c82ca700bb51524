//! Takes the place of the example's provider and clock.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    future::{Ready, ready},
    io,
    time::{Duration, SystemTime},
};

use idem::testing::ProviderError;

use super::answer::Answer;
use crate::manual::{BANK, call};

thread_local! {
    pub(super) static IS_LATE: Cell<bool> = const { Cell::new(false) };
    /// Each authorisation succeeds without the fake provider.
    pub(super) static IS_APPROVED: Cell<bool> = const { Cell::new(false) };
    /// What the next captures get, the last one first.
    pub(super) static CAPTURES: RefCell<Vec<ProviderError>> = const { RefCell::new(Vec::new()) };
    pub(super) static RELEASED: RefCell<BTreeSet<String>> = const { RefCell::new(BTreeSet::new()) };
    /// While it is `Some`, every call times out, and is counted.
    pub(super) static OUTAGE: Cell<Option<u32>> = const { Cell::new(None) };
}

pub(super) fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_hours(IS_LATE.get().into())
}

fn reach() -> Result<(), ProviderError> {
    let Some(calls) = OUTAGE.get() else { return Ok(()) };
    OUTAGE.set(Some(calls + 1));
    Err(ProviderError::TimedOut)
}

fn answer(called: Result<String, ProviderError>) -> Result<Answer, ProviderError> {
    match called {
        Err(ProviderError::Declined) => Ok(Answer::Declined),
        Err(ProviderError::Rejected) => Ok(Answer::Refused),
        other => other.map(Answer::Approved),
    }
}

pub(super) async fn authorize(key: &str) -> Result<Answer, ProviderError> {
    reach()?;
    if IS_APPROVED.get() {
        return Ok(Answer::Approved(key.to_owned()));
    }
    answer(call("authorize", key).await)
}

pub(super) async fn capture(_: &str, key: &str) -> Result<Answer, ProviderError> {
    let Some(script) = CAPTURES.with_borrow_mut(Vec::pop) else {
        return answer(call("capture", key).await);
    };
    answer(Err(script))
}

pub(super) fn release(authorization: &str) -> Ready<io::Result<()>> {
    RELEASED.with_borrow_mut(|released| released.insert(authorization.to_owned()));
    ready(Ok(()))
}

pub(super) async fn cancel(key: &str) -> Result<(), ProviderError> {
    reach()?;
    BANK.with_borrow(Clone::clone).unwrap().void(key).await
}
