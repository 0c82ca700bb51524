//! A bulkhead between scopes: each scope may take only a share of the engine's permits.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::Scope;

/// Gives each scope the same number of permits. Only scopes with a request in progress take memory.
#[derive(Debug)]
pub(crate) struct Shares {
    permits: usize,
    scopes: Mutex<HashMap<Scope, Weak<Share>>>,
}

/// The permits of one scope.
#[derive(Debug)]
pub(crate) struct Share {
    scope: Scope,
    shares: Arc<Shares>,
    permits: Arc<Semaphore>,
}

/// One of the engine's permits, and one of the scope's if scopes are limited.
#[derive(Debug)]
pub(crate) struct Acquired {
    _of_engine: OwnedSemaphorePermit,
    _of_scope: Option<(OwnedSemaphorePermit, Arc<Share>)>,
}

impl Shares {
    pub(crate) fn new(permits: usize) -> Arc<Self> {
        Arc::new(Self { permits: permits.clamp(1, Semaphore::MAX_PERMITS), scopes: Mutex::default() })
    }

    /// Returns the share of a scope, and creates the share if no request holds it.
    pub(crate) fn of(self: &Arc<Self>, scope: &Scope) -> Arc<Share> {
        let mut scopes = self.scopes();
        scopes.get(scope).and_then(Weak::upgrade).unwrap_or_else(|| {
            let permits = Arc::new(Semaphore::new(self.permits));
            let share = Arc::new(Share { scope: scope.clone(), shares: Arc::clone(self), permits });
            scopes.insert(scope.clone(), Arc::downgrade(&share));
            share
        })
    }

    fn scopes(&self) -> MutexGuard<'_, HashMap<Scope, Weak<Share>>> {
        self.scopes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Share {
    pub(crate) fn free_permits(&self) -> usize {
        self.permits.available_permits()
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut scopes = self.shares.scopes();
        // A new request may have replaced the entry already.
        if scopes.get(&self.scope).is_some_and(|entry| entry.strong_count() == 0) {
            scopes.remove(&self.scope);
        }
    }
}

impl Acquired {
    pub(crate) fn try_acquire(engine: &Arc<Semaphore>, share: Option<&Arc<Share>>) -> Option<Self> {
        let of_scope = match share {
            Some(share) => Some((Arc::clone(&share.permits).try_acquire_owned().ok()?, Arc::clone(share))),
            None => None,
        };
        Some(Self { _of_engine: Arc::clone(engine).try_acquire_owned().ok()?, _of_scope: of_scope })
    }

    /// Waits for the scope's permit first, so that requests beyond the scope's share never wait in the
    /// engine's queue.
    pub(crate) async fn wait(engine: &Arc<Semaphore>, share: Option<&Arc<Share>>) -> Option<Self> {
        let of_scope = match share {
            Some(share) => Some((Arc::clone(&share.permits).acquire_owned().await.ok()?, Arc::clone(share))),
            None => None,
        };
        Some(Self { _of_engine: Arc::clone(engine).acquire_owned().await.ok()?, _of_scope: of_scope })
    }
}

#[cfg(test)]
#[cfg(not(idem_schedules))]
mod tests {
    use super::*;

    #[test]
    fn a_scope_is_remembered_exactly_as_long_as_it_holds_a_permit() {
        let (engine, shares) = (Arc::new(Semaphore::new(9)), Shares::new(1));
        let take = || Acquired::try_acquire(&engine, Some(&shares.of(&Scope::new(7).expect("valid"))));
        let held = take().expect("free");
        assert!(take().is_none());
        drop(held);
        assert_eq!((shares.scopes().len(), engine.available_permits()), (0, 9));
    }
}
