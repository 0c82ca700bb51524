//! Limits the bytes of all request bodies that are in memory.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use idem_core::Scope;

/// The memory that request bodies may use together. A scope may hold only as much as is still free, so that
/// it leaves room for other scopes.
pub(crate) struct Budget {
    limit: usize,
    used: Mutex<Used>,
}

#[derive(Default)]
struct Used {
    total: usize,
    /// The bytes that each scope holds. `None` stands for all requests whose scope is not known yet.
    scopes: HashMap<Option<Scope>, usize>,
}

/// The bytes of one body, which are free again when this value is dropped.
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    scope: Option<Scope>,
    bytes: usize,
}

#[derive(Debug, thiserror::Error)]
#[error("request bodies fill `max_buffered` ({0} bytes), or this scope's part of it; nothing ran")]
pub(crate) struct Exhausted(usize);

impl Budget {
    pub(crate) const DEFAULT_LIMIT: usize = 256 << 20;

    pub(crate) fn new(limit: usize) -> Self {
        // A body counts as half of the limit at most, and that half must not be zero.
        Self { limit: limit.max(2), used: Mutex::default() }
    }

    pub(crate) fn reservation(self: &Arc<Self>, scope: Option<Scope>) -> Reservation {
        Reservation { budget: Arc::clone(self), scope, bytes: 0 }
    }

    fn used(&self) -> MutexGuard<'_, Used> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reservation {
    pub(crate) fn grow_to(&mut self, bytes: usize) -> Result<(), Exhausted> {
        let limit = self.budget.limit;
        // A body counts as half of the budget at most. Otherwise a body that `max_request` allows might never
        // fit.
        let more = bytes.min(limit / 2).saturating_sub(self.bytes);
        if more == 0 {
            return Ok(());
        }
        let mut used = self.budget.used();
        let held = used.scopes.get(&self.scope).copied().unwrap_or(0);
        if (held - self.bytes).saturating_add(more) > limit - used.total {
            return Err(Exhausted(limit));
        }
        used.scopes.insert(self.scope.clone(), held + more);
        used.total += more;
        self.bytes += more;
        Ok(())
    }

    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        let freed = self.bytes.saturating_sub(bytes);
        if freed == 0 {
            return;
        }
        self.bytes -= freed;
        let mut used = self.budget.used();
        used.total -= freed;
        if let Some(held) = used.scopes.get_mut(&self.scope) {
            *held -= freed;
            if *held == 0 {
                used.scopes.remove(&self.scope);
            }
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_scope_leaves_half_of_the_rest_and_all_is_given_back() {
        let budget = Arc::new(Budget::new(1600));
        let take = |scope: u8| {
            let mut reservation = budget.reservation(Scope::new(scope).ok());
            reservation.grow_to(40).and_then(|()| reservation.grow_to(100)).ok().map(|()| reservation)
        };
        let held = [1, 2, 3, 4, 5, 6].map(|scope| (0..99).map_while(|_| take(scope)).collect::<Vec<_>>());
        assert_eq!(held.map(|bodies| bodies.len()), [8, 4, 2, 1, 1, 0]);
        assert!(budget.reservation(None).grow_to(usize::MAX).is_ok());
        let used = budget.used();
        assert_eq!((used.total, used.scopes.len()), (0, 0));
    }
}
