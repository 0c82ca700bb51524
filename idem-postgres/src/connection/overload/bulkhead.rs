//! The bulkhead, which keeps the transactions of one scope from taking all slots of the application's pool.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
};

use idem_core::Scope;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::backpressure::{Backpressure, Queue};

/// Gives out the permits to begin a transaction.
pub(crate) struct Bulkhead {
    /// The permits that all scopes share while the store sends batches.
    shared_with_batches: Arc<Semaphore>,
    /// The shared permits while the store sends no batches, and so needs more slots for itself.
    shared_without_batches: Arc<Semaphore>,
    /// For each scope that has found no shared permit, one permit that only this scope can take.
    reserved: Mutex<HashMap<Scope, Arc<Semaphore>>>,
}

impl Bulkhead {
    /// Takes the numbers of slots that the store's own connections usually leave for transactions.
    pub(crate) fn new(slots_with_batches: usize, slots_without_batches: usize) -> Self {
        Self {
            shared_with_batches: shared_permits(slots_with_batches),
            shared_without_batches: shared_permits(slots_without_batches),
            reserved: Mutex::default(),
        }
    }

    /// Waits for a shared permit or for the scope's reserved permit. A long wait causes backpressure for the
    /// scope.
    pub(crate) async fn permit(
        &self,
        scope: &Scope,
        has_batches: bool,
        backpressure: &Backpressure,
    ) -> Option<OwnedSemaphorePermit> {
        let shared = if has_batches { &self.shared_with_batches } else { &self.shared_without_batches };
        if let Ok(permit) = Arc::clone(shared).try_acquire_owned() {
            return Some(permit);
        }
        let reserved = self.reserved_for(scope);
        let _waiter = backpressure.enqueue(Queue::Scope(scope.clone()));
        tokio::select! {
            biased;
            permit = reserved.acquire_owned() => permit.ok(),
            permit = Arc::clone(shared).acquire_owned() => permit.ok(),
        }
    }

    fn reserved_for(&self, scope: &Scope) -> Arc<Semaphore> {
        let mut reserved = self.reserved.lock().unwrap_or_else(PoisonError::into_inner);
        reserved.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
        Arc::clone(reserved.entry(scope.clone()).or_insert_with(|| Arc::new(Semaphore::new(1))))
    }
}

/// A quarter of the slots stays free for the reserved permits.
fn shared_permits(slots: usize) -> Arc<Semaphore> {
    Arc::new(Semaphore::new((slots - slots.div_ceil(4)).min(Semaphore::MAX_PERMITS)))
}
